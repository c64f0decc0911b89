//go:build system

package crash

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

const shortKills = 4

func TestBrokerKeepsItsPromisesWhenKilled(t *testing.T) {
	for _, flush := range []string{"sync", "async"} {
		t.Run("flush "+flush, func(t *testing.T) {
			t.Parallel()
			killBroker(t, flush, shortKills, 2000)
		})
	}
}

func newServer(t *testing.T, flush string) *harness.Server {
	t.Helper()
	return newServerIn(t, t.TempDir(), flush, "1MiB")
}

func newServerIn(t *testing.T, dir, flush, segment string) *harness.Server {
	t.Helper()
	return harness.NewServer(t, dir, fmt.Sprintf("flush: %s, max_message: 256KiB, store: {segment: %s}", flush, segment))
}

// killBroker loads a broker and kills it, again and again, at a moment between
// none and most acknowledgements, every fifth time also while it starts.
func killBroker(t *testing.T, flush string, kills, most int) {
	s, l := newServer(t, flush), newLedger(t)
	took := s.Start()
	t.Logf("ready on an empty store after %v", took.Round(time.Millisecond))
	total := 0
	for kill := range kills {
		load := history.StartLoad(l, s.Broker, "", nil)
		load.Await(l.More(1 + l.Rand.IntN(most)))
		s.Child.Kill()
		load.End()
		if kill%5 == 1 {
			killWhileStarting(t, s, time.Duration(l.Rand.IntN(40))*time.Millisecond)
		}
		took := s.Start()
		name := fmt.Sprintf("kill %d", kill+1)
		t.Logf("%s: ready after %v", name, took.Round(time.Millisecond))
		s.Routed(history.Topic)
		now := l.Check(t, name, history.ReadAll(t, name, s.Broker, l.Ends()))
		if now < total {
			t.Errorf("%s: %d messages are stored, there were %d before", name, now, total)
		}
		if total = now; t.Failed() {
			return
		}
	}
	s.Child.Stop()
	took = s.Start()
	t.Logf("ready after a clean stop after %v", took.Round(time.Millisecond))
	if now := l.Check(t, "clean stop", history.ReadAll(t, "clean stop", s.Broker, l.Ends())); now != total {
		t.Errorf("a clean stop changed the number of messages from %d to %d", total, now)
	}
	s.Child.Stop()
}

// killWhileStarting kills a server at some moment of its recovery.
func killWhileStarting(t *testing.T, s *harness.Server, after time.Duration) {
	t.Helper()
	s.Child = harness.Launch(t, "broker", s.Config)
	moment := time.NewTimer(after)
	defer moment.Stop()
	select {
	case <-moment.C:
	case <-s.Child.Ended():
		t.Error("the broker ended by itself")
	}
	s.Child.Kill()
}
