//go:build release

package release

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/upstream/forward"
)

// The messages of these tests, in their order.
var (
	early   = []string{"early-0", "early-1", "early-2"}
	late    = []string{"late-0", "late-1", "late-2"}
	waiting = []string{"waiting-0", "waiting-1", "waiting-2"}
)

// TestDeliveryContinues upgrades an edge that has delivered a part of its messages. After a clean stop, it also
// returns to the newest release.
func TestDeliveryContinues(t *testing.T) {
	t.Parallel()
	for _, kind := range upstreamKinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			eachUpgrade(t, since(kind.since), func(t *testing.T, released *version, how shutdown) {
				d := newDelivery(t, kind, released)
				d.deliver(released, early...)
				how.stop(d.Child)
				d.leaveBacklog(released, how)
				d.upgradeHub(released)
				d.hub.start()

				d.deliver(current, "upgraded")
				d.expectAllOnce()
				// After a crash, an edge cannot know that it has not sent its backlog.
				d.expectNoAlarm(func(r forward.Range) bool {
					return !how.clean && !kind.hasCursor && r.Cause == forward.CauseRestart && r.From >= int64(len(early))
				})
				if how.clean && released == newest {
					d.Stop()
					d.deliver(released, "downgraded")
					d.expectAllOnce()
				}
			})
		})
	}
}

// TestReleasedPositionsRevealALoss restores an upstream from a backup during the upgrade of an edge. Only the state
// that the release has saved tells which messages are missing.
func TestReleasedPositionsRevealALoss(t *testing.T) {
	t.Parallel()
	for _, kind := range upstreamKinds {
		if kind.positionsSince == "" {
			continue
		}
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			eachUpgrade(t, since(kind.positionsSince), func(t *testing.T, released *version, how shutdown) {
				d := newDelivery(t, kind, released)
				d.deliver(released, early...)
				d.Stop()
				restore := d.hub.backUp()
				d.deliver(released, late...)
				how.stop(d.Child)
				d.upgradeHub(released)
				restore()

				d.deliver(current, "upgraded")
				// The response to the new message may be what reveals the loss. That message then goes twice.
				repeated := slices.Concat(early, []string{"upgraded"}, late, []string{"upgraded"})
				eventually(t, func() error {
					if got := d.hub.stored(); !slices.Equal(got, d.posted) && (kind.hasCursor || !slices.Equal(got, repeated)) {
						return fmt.Errorf("the upstream has %q, want %q", got, d.posted)
					}
					return nil
				})
				d.expectNoAlarm(func(r forward.Range) bool { return !r.Unresolved && r.From >= int64(len(early)) })
			})
		})
	}
}

// TestCursorProgressUpgrade kills a released edge between a delivery and the next save of its cursors. A plain HTTP
// server has no cursor, so only cursors.progress keeps the next version from sending the message again.
func TestCursorProgressUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, since(fifthRelease), func(t *testing.T, released *version) {
		d := newDelivery(t, upstreamKind{start: startHTTPHub}, released)
		d.deliver(released, early...)
		d.Stop()
		// The periodic save may come before a kill. The next run then delivers one more message.
		await(t, "a kill before the save of the cursors", func() bool {
			d.startAndPost(released, []string{fmt.Sprint("late-", len(d.posted))})
			await(t, "the progress of the cursor", func() bool { return d.progress() == len(d.posted) || d.cursorIsSaved() })
			d.Kill()
			return !d.cursorIsSaved()
		})

		d.deliver(current, "upgraded")
		d.expectAllOnce()
	})
}

// progress returns the highest offset in the slots of a released cursors.progress.
func (d *delivery) progress() (offset int) {
	const slotBytes, offsetAt = 64, 24
	slots, _ := os.ReadFile(filepath.Join(d.data, "sidecar", "cursors.progress")) // fails until the first move
	for ; len(slots) >= slotBytes; slots = slots[slotBytes:] {
		offset = max(offset, int(binary.BigEndian.Uint64(slots[offsetAt:])))
	}
	return offset
}

// A delivery is an edge that forwards the topic readings to one upstream.
type delivery struct {
	*edge
	kind   upstreamKind
	hub    hub
	posted []string
}

func newDelivery(t *testing.T, kind upstreamKind, released *version) *delivery {
	hub := kind.start(t, released)
	return &delivery{kind: kind, hub: hub, edge: newEdge(t, fmt.Sprintf(`
  upstreams: {hub: {%s, timeout: 1m, backoff: {min: 50ms, max: 1s}}}
  routes: [{topics: [readings], upstream: hub}]
`, hub.settings))}
}

// upgradeHub gives an upstream that is Sluice the version that an upgraded edge needs, from its next start on.
func (d *delivery) upgradeHub(released *version) {
	if d.hub.useVersion != nil {
		d.hub.useVersion(released.peer())
	}
}

func (d *delivery) startAndPost(v *version, bodies []string) {
	d.t.Helper()
	d.start(v)
	d.post("readings", bodies...)
	d.posted = append(d.posted, bodies...)
}

// deliver starts a version, posts messages, and waits until the saved cursor has passed them.
func (d *delivery) deliver(v *version, bodies ...string) {
	d.t.Helper()
	d.startAndPost(v, bodies)
	await(d.t, "the saved cursor", d.cursorIsSaved)
}

// cursorIsSaved reports whether the saved cursor has passed all posted messages.
func (d *delivery) cursorIsSaved() bool {
	cursors, _ := positions.Read(os.ReadFile, filepath.Join(d.data, "sidecar")) // fails until the first save
	return slices.ContainsFunc(cursors, func(c positions.Position) bool {
		return c.Name == "hub" && c.Topic == "readings" && c.Offset == int64(len(d.posted))
	})
}

// leaveBacklog stops the upstream, and has a version store messages. The edge starts after that, so none is in flight.
func (d *delivery) leaveBacklog(v *version, how shutdown) {
	d.t.Helper()
	d.hub.stop()
	d.startAndPost(v, waiting)
	d.awaitBacklog(len(waiting))
	how.stop(d.Child)
}

func (d *delivery) expectAllOnce() {
	d.t.Helper()
	await(d.t, "the last message", func() bool { return slices.Contains(d.hub.stored(), d.posted[len(d.posted)-1]) })
	if got := d.hub.stored(); !slices.Equal(got, d.posted) {
		d.t.Fatalf("the upstream has %q, want %q", got, d.posted)
	}
}

// expectNoAlarm checks that the edge is healthy, and reports no gap and only justified ranges.
func (d *delivery) expectNoAlarm(justified func(forward.Range) bool) {
	d.t.Helper()
	d.awaitStatus("no backlog, gap or problem", func(s edgeStatus) bool {
		return s.Backlog == 0 && s.Gaps.Records == 0 && !slices.ContainsFunc(s.Health, func(p problem) bool { return p.Code != d.kind.notice })
	})
	for _, r := range decode[status.Report](d.t, d.control.call("GET /v1/status", "")).Upstreams[0].Sender.Ranges {
		if !justified(r) {
			d.t.Errorf("the edge reports %+v", r)
		}
	}
}
