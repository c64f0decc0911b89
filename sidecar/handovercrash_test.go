package sidecar

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
)

func TestStateLeftByACrashAfterAHandoverBringsNoCursorBack(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		s := start(t, dir, map[string]forward.Sender{"first": core.newSender()}, singleQueue)
		s.forward("first", "t", "a b")
		sure(s.sidecar.router.Lanes.Transfer("first", "second"))
		s.stop()

		// A crash after the cursors were renamed leaves the old name's delivery state.
		other := startCluster(t)
		s = start(t, dir, map[string]forward.Sender{"second": other.newSender()}, singleQueue)
		old, heir := (*forward.Ledger)(s.sidecar.router.Edge.Ledger("first")), (*forward.Ledger)(s.sidecar.router.Edge.Ledger("second"))
		old.Inherit(heir, func(forward.Source) bool { return true })
		s.stop()

		// A new upstream at the first address gets a lane of its own, and is no rename.
		s = start(t, dir, map[string]forward.Sender{"third": core.newSender()}, singleQueue)
		time.Sleep(time.Minute)
		if n, _ := s.sidecar.router.Edge.Ledger("third").Note(forward.Source{Topic: "t"}); n.Sent == 0 || n.Alias != "" {
			t.Errorf("the new upstream has the state %+v", n)
		}
	})
}
