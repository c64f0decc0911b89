package nodetest

import (
	"strings"
	"sync"
	"testing"
	"time"
)

// hangTimeout ends a wait for an event that is not going to happen.
const hangTimeout = 2 * time.Minute

// A Log collects output while a test reads it. The zero value is ready to use.
type Log struct {
	mu      sync.Mutex
	text    strings.Builder
	changed chan struct{} // closed by the next Write
}

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
	return l.text.Write(p)
}

func (l *Log) String() string {
	text, _ := l.snapshot()
	return text
}

func (l *Log) snapshot() (text string, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.text.String(), l.changed
}

// Wait returns once the log contains want.
func (l *Log) Wait(t testing.TB, want string) {
	t.Helper()
	timeout := time.After(hangTimeout)
	for {
		text, changed := l.snapshot()
		if strings.Contains(text, want) {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("no %q in the log:\n%s", want, text)
		}
	}
}
