//go:build system

package crash

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

func TestSidecarKeepsItsPromisesWhenKilled(t *testing.T) {
	for _, flush := range []string{"sync", "async"} {
		t.Run("flush "+flush, func(t *testing.T) {
			t.Parallel()
			killSidecar(t, flush, []victim{theSidecar, theUpstream, both, theSidecar}, 1500)
		})
	}
}

// A victim says who is killed.
type victim int

const (
	theSidecar victim = iota
	theUpstream
	both
	victims
)

func (v victim) String() string { return [...]string{"sidecar", "upstream", "both"}[v] }

func newEdge(t *testing.T, namesrv, flush, limit string) *harness.Edge {
	t.Helper()
	return newEdgeIn(t, t.TempDir(), namesrv, flush, limit)
}

func newEdgeIn(t *testing.T, dir, namesrv, flush, limit string) *harness.Edge {
	t.Helper()
	return harness.NewEdge(t, dir, namesrv,
		fmt.Sprintf("flush: %s, max_message: 256KiB, store: {segment: 1MiB, max_bytes: %s}", flush, limit),
		"timeout: 5s, batch: {messages: 100}, backoff: {min: 20ms, max: 200ms}")
}

// killSidecar loads a sidecar through both doors and kills it, its upstream or
// both, again and again.
func killSidecar(t *testing.T, flush string, kills []victim, most int) {
	s, l := newServer(t, flush), newLedger(t)
	s.Start()
	// Every round reads the queues from offset 0, so retention must delete nothing. A kill adds about 6 MiB.
	e := newEdge(t, s.Namesrv, flush, "16GiB")
	t.Logf("ready on an empty store after %v", e.Start().Round(time.Millisecond))
	for i, kill := range kills {
		name := fmt.Sprintf("kill %d of %v", i+1, kill)
		load := history.StartLoad(l, e.RocketMQ, e.HTTP, nil)
		load.Await(l.More(1 + l.Rand.IntN(most)))
		if kill != theSidecar {
			s.Child.Kill()
		}
		if kill == theUpstream {
			// Local producers must not feel it.
			load.Await(l.More(200))
			s.Start()
			load.Await(l.More(200))
		} else {
			e.Child.Kill()
		}
		load.End()
		if kill == both {
			s.Start()
		}
		if kill != theUpstream {
			t.Logf("%s: ready after %v", name, e.Start().Round(time.Millisecond))
		}
		local := history.ReadAll(t, name+": sidecar", e.RocketMQ, l.Ends())
		l.Check(t, name+": sidecar", local)
		e.Drained()
		history.CheckForwarded(t, name+": upstream", local.Places(), true, history.ReadAll(t, name+": upstream", s.Broker, nil))
		if t.Failed() {
			return
		}
	}
	e.Child.Stop()
	s.Child.Stop()
}

// TestFullSidecarDeletesOnlyWhatIsForwarded kills a sidecar whose spool is so
// small that it deletes all the time, and is at its limit while the upstream is
// away.
func TestFullSidecarDeletesOnlyWhatIsForwarded(t *testing.T) {
	t.Parallel()
	killFullSidecar(t, []victim{theSidecar, theUpstream, both, theSidecar}, 3000)
}

func killFullSidecar(t *testing.T, kills []victim, most int) {
	s, l := newServer(t, "async"), newLedger(t)
	s.Start()
	e := newEdge(t, s.Namesrv, "sync", "4MiB")
	e.Start()
	for i, kill := range kills {
		name := fmt.Sprintf("kill %d of %v", i+1, kill)
		full := make(chan struct{})
		load := history.StartLoad(l, e.RocketMQ, e.HTTP, full)
		load.Await(l.More(1 + l.Rand.IntN(most)))
		if kill != theSidecar {
			s.Child.Kill()
			load.Await(full)
		}
		if kill == theUpstream {
			s.Start()
			load.Await(l.More(200)) // taken again once there is room
		}
		if kill != theUpstream {
			e.Child.Kill()
		}
		load.End()
		if kill == both {
			s.Start()
		}
		if kill != theUpstream {
			t.Logf("%s: ready after %v", name, e.Start().Round(time.Millisecond))
		}
		e.Drained()
		history.CheckForwarded(t, name, l.Places(), false, history.ReadAll(t, name, s.Broker, nil))
		if t.Failed() {
			return
		}
	}
	e.Child.Stop()
	s.Child.Stop()
}
