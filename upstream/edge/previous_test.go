package edge

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// reopen starts a stopped broker on a copy of a store, and returns the directory of the copy.
func (c *core) reopen(from string) (dir string) {
	dir = c.t.TempDir()
	must(c.t, os.CopyFS(dir, os.DirFS(from)))
	c.start(spool.Options{Dir: dir, SegmentBytes: 1 << 20})
	return dir
}

func TestALossAtABrokerThatLeftTheRouteIsRepaired(t *testing.T) {
	fixture.Slow(t)
	for _, tc := range []struct {
		name             string
		moved, restored  bool
		wantFrom, wantTo int64
		wantAtCurrent    string
		wantReports      []string
	}{
		{"moved and restored", true, true, 1, 3, "d b c d", []string{"upstream-lost 1-3", "replay 3-4"}},
		{"idle and restored", false, true, 1, 3, "b c d", []string{"upstream-lost 1-3"}},
		{"moved and restarted", true, false, 0, 0, "d", nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				network := memnet.New()
				a, b := newCore(t, network, "a"), newCore(t, network, "b")
				a.stop()
				backup := a.reopen(t.TempDir())
				s := newSite(t, a, t.TempDir())
				s.put("a b c d")
				s.send(0, 1)
				a.stop()
				current := a.reopen(backup)
				s.restart()
				s.send(1, 3)
				s.route.Store(b)
				time.Sleep(time.Minute) // the route is refreshed
				if tc.moved {
					s.send(3, 4)
				}
				if a.stop(); tc.restored {
					current = backup
				}
				a.reopen(current)
				s.edge.Close()
				s.restart()
				ledger := s.edge.Ledger("core")
				ledger.OnLoss(func(forward.Source) {})
				time.Sleep(time.Minute)
				if n, _ := ledger.Note(orders); n.LostFrom != tc.wantFrom || n.LostTo != tc.wantTo {
					t.Fatalf("lost [%d, %d)", n.LostFrom, n.LostTo)
				}
				if tc.restored {
					if _, err := forwardtest.Send(t.Context(), s.sender, s.batch(3, 4)); !errors.Is(err, forward.ErrRestart) {
						t.Errorf("a send before the repair: %v", err)
					}
					ledger.Resend(orders, 1)
					s.send(1, 4)
				}
				b.has(tc.wantAtCurrent)
				s.reports(tc.wantReports...)
			})
		})
	}
}

func TestALossUnderAFormerEdgeIDIsRepaired(t *testing.T) {
	fixture.Slow(t)
	for _, sentSince := range []int{0, 1} {
		fixture.Bubble(t, func(t *testing.T) {
			c := newCore(t, memnet.New(), "a")
			c.stop()
			backup := c.reopen(t.TempDir())
			s := newSite(t, c, t.TempDir())
			s.put("a b c d")
			s.send(0, 1)
			c.stop()
			current := c.reopen(backup)
			s.restart()
			s.send(1, 3)
			restart := func(store string) (lost forward.Note) {
				c.stop()
				c.reopen(store)
				s.edge.Close()
				s.restart()
				s.edge.Ledger("core").OnLoss(func(forward.Source) {})
				time.Sleep(time.Minute)
				lost, _ = s.edge.Ledger("core").Note(orders)
				return lost
			}
			s.id = "site-8"
			if n := restart(current); n.LostTo != 0 {
				t.Fatalf("a new id alone has lost [%d, %d)", n.LostFrom, n.LostTo)
			}
			s.send(3, 3+sentSince)
			if n := restart(backup); n.LostFrom != 1 || n.LostTo != int64(3+sentSince) {
				t.Fatalf("after %d more messages: lost [%d, %d)", sentSince, n.LostFrom, n.LostTo)
			}
			s.edge.Ledger("core").Resend(orders, 1)
			s.send(1, 4)
			c.has("a b c d")
		})
	}
}

func TestAFailoverReportsWhatPrecedesAReportedRange(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, a := pair(t)
		a.refuse(protocol.OpenLanding, protocol.RequestCodeNotSupported)
		s.put("a b c")
		s.send(0, 1)
		a.loseAnswer(protocol.SendBatchMessage)
		_ = s.fail(1, 3)
		s.send(1, 3)
		s.reports("unanswered 1-3")
		s.edge.Ledger("core").Divert(orders, 0)
		s.edge.Ledger("core").Divert(orders, 0)
		s.reports("unanswered 1-3", "failover 0-3")
	})
}

func TestAWipedBrokerOffTheRouteIsALossButAnotherOneAtItsAddressIsNot(t *testing.T) {
	fixture.Slow(t)
	for name, lostTo := range map[string]int64{"a": 3, "c": 0} {
		for _, moved := range []bool{false, true} {
			fixture.Bubble(t, func(t *testing.T) {
				network := memnet.New()
				a, b := newCore(t, network, "a"), newCore(t, network, "b")
				s := newSite(t, a, t.TempDir())
				s.put("a b c d")
				s.send(0, 3)
				s.route.Store(b)
				time.Sleep(time.Minute) // the route is refreshed
				if moved {
					s.send(3, 4)
				}
				a.stop()
				a.name = name
				a.start(spool.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20})
				s.edge.Close()
				s.restart() // a core's proxy keeps its connections
				ledger := s.edge.Ledger("core")
				ledger.OnLoss(func(forward.Source) {})
				time.Sleep(time.Minute)
				if n, _ := ledger.Note(orders); n.LostFrom != 0 || n.LostTo != lostTo {
					t.Errorf("broker %s, moved %t: lost [%d, %d)", name, moved, n.LostFrom, n.LostTo)
				}
			})
		}
	}
}
