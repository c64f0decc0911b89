package replica

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestSlaveIsNotPromotedWhileTwoOthersMayHaveMore(t *testing.T) {
	fixture.Slow(t)
	for name, wiped := range map[string]bool{"master is down": false, "master is back empty": true} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 3, 2, func(g *group, h []*host) {
				g.startAll()
				g.awaitInSync(h[0], h[1], h[2])
				g.isolate(h[1])
				time.Sleep(10 * time.Second)
				sent := h[0].sendMany("a", 5)
				h[0].cutPower()
				h[2].cutPower()
				g.heal()
				if h[0].wipe(); wiped {
					h[0].start()
					g.await("the empty master has stepped down", func() bool { return h[0].Status().Role == Slave })
				}
				wantError(g.t, h[1].Promote(g.t.Context(), false), h[2].o.Listen, "--force")

				h[2].start()
				must(g.t, h[2].Promote(g.t.Context(), false))
				h[2].awaitState(Serving)
				h[2].wantMessages(sent)
			})
		})
	}
}

func TestFormerMasterIsNotPromotedWithoutItsSuccessor(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].stop()
		must(g.t, h[1].Promote(g.t.Context(), false))
		h[1].awaitState(Serving)
		h[1].sendMany("a", 5)
		h[1].stop()
		h[0].o.Role = Slave
		h[0].start()
		wantError(g.t, h[0].Promote(g.t.Context(), false), h[1].o.Listen, "--force")
	})
}

func TestDemotionCanBeUndone(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 5)
		must(g.t, h[0].configure(func(s *Settings) { s.Role = Slave }))
		must(g.t, h[0].configure(func(s *Settings) { s.Role = Master }))
		g.awaitInSync(h[0], h[1])
		h[0].wantMessages(sent)
	})
}

func TestSlaveIsNotPromotedWhileAnotherFollowsTheMaster(t *testing.T) {
	withGroup(t, 3, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1], h[2])
		g.block(h[1], h[0])
		wantError(g.t, h[1].Promote(g.t.Context(), false), h[2].o.Listen, "still follows")
		must(g.t, h[0].send("t", "x"))
	})
}

func TestSlaveThatCannotWriteIsNotPromoted(t *testing.T) {
	fixture.Slow(t)
	for _, broken := range []string{"commitlog", ""} {
		t.Run("files="+broken, func(t *testing.T) {
			withGroup(t, 2, 1, func(g *group, h []*host) {
				g.startAll()
				g.awaitInSync(h[0], h[1])
				h[1].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
					if (op.Kind == faultfs.Write || op.Kind == faultfs.Create) && strings.Contains(op.Name, broken) {
						return &faultfs.Fault{Err: errors.New("bad sector")}
					}
					return nil
				})
				h[0].sendMany("a", 5)
				time.Sleep(10 * time.Second)
				h[0].cutPower()
				h[1].fs.SetHook(nil)
				if st := h[1].Status(); st.Promotable {
					g.t.Errorf("%+v", st)
				}
				wantError(g.t, h[1].Promote(g.t.Context(), false), "not in sync")
			})
		})
	}
}
