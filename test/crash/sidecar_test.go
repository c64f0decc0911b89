//go:build system

package crash

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

func TestSidecarKeepsItsPromisesWhenKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("starts and kills processes")
	}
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
		load := startLoad(t, l, e.RocketMQ, e.HTTP, nil)
		load.await(l.more(1 + l.rng.IntN(most)))
		if kill != theSidecar {
			s.Child.Kill()
		}
		if kill == theUpstream {
			// Local producers must not feel it.
			load.await(l.more(200))
			s.Start()
			load.await(l.more(200))
		} else {
			e.Child.Kill()
		}
		load.end()
		if kill == both {
			s.Start()
		}
		if kill != theUpstream {
			t.Logf("%s: ready after %v", name, e.Start().Round(time.Millisecond))
		}
		local := readAll(t, name+": sidecar", e.RocketMQ, l.ends())
		l.check(t, name+": sidecar", local)
		e.Drained()
		checkForwarded(t, name+": upstream", local.places(), true, readAll(t, name+": upstream", s.Broker, nil))
		if t.Failed() {
			return
		}
	}
	e.Child.Stop()
	s.Child.Stop()
}

// checkForwarded demands that the upstream has every message of the places in the
// sidecar's queues, once, and each queue in order.
// whole says that there are no others.
func checkForwarded(t *testing.T, who string, places map[string]place, whole bool, upstream contents) {
	t.Helper()
	type progress struct {
		upQueue int32
		next    int64 // least local offset that may come
	}
	local := map[int32]progress{}
	seen, forwarded := map[string]bool{}, 0
	for upQueue, records := range upstream {
		for i, r := range records {
			at, known := places[r.key]
			switch {
			case r.offset != int64(i) || whole && !known:
				t.Fatalf("%s: queue %d has %s at offset %d, where %d is due; known to the sidecar: %v", who, upQueue, r.key, r.offset, i, known)
			case seen[r.key]:
				t.Fatalf("%s: queue %d has %s a second time at offset %d", who, upQueue, r.key, r.offset)
			}
			seen[r.key] = true
			if !known {
				continue
			}
			forwarded++
			p, begun := local[at.queue]
			if begun && p.upQueue != upQueue {
				t.Errorf("%s: local queue %d is spread over the queues %d and %d", who, at.queue, p.upQueue, upQueue)
			}
			if at.offset < p.next || whole && at.offset > p.next {
				t.Fatalf("%s: local queue %d: offset %d came where %d is due", who, at.queue, at.offset, p.next)
			}
			local[at.queue] = progress{upQueue, at.offset + 1}
		}
	}
	if forwarded != len(places) {
		t.Errorf("%s: %d messages are lost", who, len(places)-forwarded)
	}
	t.Logf("%s: %d messages of %d", who, forwarded, len(places))
}

// TestFullSidecarDeletesOnlyWhatIsForwarded kills a sidecar whose spool is so
// small that it deletes all the time, and is at its limit while the upstream is
// away.
func TestFullSidecarDeletesOnlyWhatIsForwarded(t *testing.T) {
	if testing.Short() {
		t.Skip("starts and kills processes")
	}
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
		load := startLoad(t, l, e.RocketMQ, e.HTTP, full)
		load.await(l.more(1 + l.rng.IntN(most)))
		if kill != theSidecar {
			s.Child.Kill()
			load.await(full)
		}
		if kill == theUpstream {
			s.Start()
			load.await(l.more(200)) // taken again once there is room
		}
		if kill != theUpstream {
			e.Child.Kill()
		}
		load.end()
		if kill == both {
			s.Start()
		}
		if kill != theUpstream {
			t.Logf("%s: ready after %v", name, e.Start().Round(time.Millisecond))
		}
		e.Drained()
		checkForwarded(t, name, l.places(), false, readAll(t, name, s.Broker, nil))
		if t.Failed() {
			return
		}
	}
	e.Child.Stop()
	s.Child.Stop()
}
