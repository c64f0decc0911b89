package main

import (
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A lateWriter blocks until a time.
type lateWriter struct {
	until time.Time
	text  chan string
}

func (w lateWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Until(w.until))
	w.text <- string(p)
	return len(p), nil
}

func TestRunWaitsALimitedTimeForTheReaderOfAStartError(t *testing.T) {
	for _, stall := range []time.Duration{5 * time.Second, time.Hour} {
		fixture.Bubble(t, func(t *testing.T) {
			began := time.Now()
			log := lateWriter{began.Add(stall), make(chan string, 1)}
			code := execute(t.Context(), []string{"run", "--pprof", "nonsense"}, streams{strings.NewReader(""), log, log, nil})
			if took := time.Since(began); code != exitUsage || took < min(stall, 10*time.Second) || took > 11*time.Second {
				t.Errorf("exit code %d after %v", code, took)
			}
			if text := <-log.text; !strings.HasPrefix(text, "sluice: --pprof") {
				t.Errorf("wrote %q", text)
			}
		})
	}
}
