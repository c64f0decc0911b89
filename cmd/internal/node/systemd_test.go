package node

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// fakeSystemd returns a notifier, and a channel that fires if word is not sent for the length of limit.
func fakeSystemd(word string, limit time.Duration) (notifier, <-chan time.Time) {
	kill := time.NewTimer(limit)
	return notifier{watchdog: limit, log: slog.New(slog.DiscardHandler), send: func(state string) {
		if strings.Contains(state, word) {
			kill.Reset(limit)
		}
	}}, kill.C
}

func TestALongRecoveryIsNotKilled(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		n, killed := fakeSystemd("EXTEND_TIMEOUT_USEC=30000000", 30*time.Second)
		defer n.extendStartTimeout()()
		select {
		case <-killed:
			t.Error("killed")
		case <-time.After(time.Hour):
		}
	})
}

func TestTheWatchdogIsFedOnlyWhileThereIsProgress(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		n, killed := fakeSystemd("WATCHDOG=1", 2*time.Minute)
		stuck := time.Now().Add(time.Hour)
		go n.reportHealth(t.Context(), func() error {
			if time.Now().After(stuck) {
				return errors.New("stuck")
			}
			return nil
		}, func() string { return "core offline" })
		select {
		case at := <-killed:
			if at.Before(stuck) {
				t.Error("killed while it was merely offline")
			}
		case <-time.After(time.Hour + 3*time.Minute):
			t.Error("not killed despite no progress")
		}
	})
}
