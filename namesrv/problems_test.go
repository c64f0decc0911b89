package namesrv

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestProblemsOfANameServer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		n := &NameServer{routes: NewRouteTable(RouteOptions{}), opened: time.Now()}
		expect := func(when string, want ...string) {
			t.Helper()
			var got []string
			for _, p := range n.Problems() {
				got = append(got, p.Code)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: %q, want %q", when, got, want)
			}
		}
		register := func(addr string, conn uint64) {
			r := master(&fakeConn{id: conn})
			r.Addr = addr
			if _, err := n.routes.Register(r, time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		register("10.0.0.1:10911", 1)
		register("10.0.0.2:10911", 2)
		register("10.0.0.1:10911", 3)
		expect("after a move and back")
		register("10.0.0.2:10911", 2)
		expect("while both run", "broker-name-shared")
		time.Sleep(2 * time.Minute)
		expect("after one has stopped")
		n.routes.ConnClosed(&fakeConn{id: 2})
		expect("after both have stopped", "broker-away")
		n.routes.SetWritePerm("broker-a", false)
		expect("after the retirement")

		n.saver = state.NewSaver(state.SaverOptions{Save: func() error { return syscall.ENOSPC }})
		_ = n.saver.Save()
		expect("on a full disk", "routes-unsaved")
	})
}
