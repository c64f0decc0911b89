package replica

import (
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/clock"
)

// Each replica's clock observes those of all others. A slave hears only its master, so the master passes on the
// clocks of the other slaves.

const (
	clockPrefix = "replica "
	// clockGrace is how long a serving master waits to hear that the other clocks have been set along with its own.
	clockGrace = 3 * limitsInterval
)

func clockName(id int64) string { return clockPrefix + strconv.FormatInt(id, 10) }

// A peerClock is what a replica's wall clock shows.
type peerClock struct {
	ID   int64 `json:"id"`
	Time int64 `json:"time"` // ms since 1970
}

// clocksFor returns the clocks of the other replicas that have just reported. They do not depend on this one's.
func (r *Replica) clocksFor(receiver int64) (clocks []peerClock) {
	for _, peer := range r.peers.since(0) {
		if age := time.Since(peer.heardAt); peer.ID != receiver && age < presentFor {
			clocks = append(clocks, peerClock{peer.ID, peer.limits.Clock + age.Milliseconds()})
		}
	}
	return clocks
}

func (r *Replica) observeClocks(clocks []peerClock) {
	for _, c := range clocks {
		r.o.Store.Clock.Observe(clockName(c.ID), time.UnixMilli(c.Time), 0)
	}
}

// forgetClocks drops the clocks of the former peers that have left the group.
func (r *Replica) forgetClocks(former, present []wire.Peer) {
	for _, peer := range former {
		if !slices.ContainsFunc(present, func(p wire.Peer) bool { return p.ID == peer.ID }) {
			r.o.Store.Clock.Forget(clockName(peer.ID))
		}
	}
}

// reportClock adds the verdict on this replica's clock to its report.
func (e *elections) reportClock(report *election.Report) {
	c := e.r.o.Store.Clock
	controllers := e.client.Clocks(c.Read().Uptime)
	if !clockWrong(c, controllers) {
		e.clockRightAt.Store(new(time.Now()))
		return
	}
	rightAt := e.clockRightAt.Load()
	report.ClockWrong = !report.Master || rightAt == nil || time.Since(*rightAt) >= clockGrace
}

// clockWrong reports whether a replica's clock is unset, or unconfirmed and against the majority of the replicas. Where
// those have none, as in a pair, the controllers decide. They confirm nothing, because one of them may be on this host.
func clockWrong(c *clock.Clock, controllers []clock.Setting) bool {
	now := c.Read()
	if now.Wall.Confirmed || !clock.IsSet(now.Time) {
		return !now.Wall.Confirmed
	}
	for _, voters := range [][]clock.Setting{append(c.Observed(clockPrefix), now.Wall), controllers} {
		if agreed, ok := clock.Majority(voters); ok {
			return now.Wall.AheadOf(agreed).Abs() >= clock.Tolerance
		}
	}
	return false
}
