package routestatus

import (
	"time"

	"github.com/sluicemq/sluice/upstream/lanes"
)

// longestDrain is where an estimate becomes "never", long before a Duration overflows.
const longestDrain = 10 * 365 * 24 * time.Hour

// drain estimates when a backlog is gone, nil for never. What goes on coming in
// counts against the rate.
func drain(backlog int64, o Outlook, linger time.Duration) *time.Duration {
	// A lane that keeps up has a few messages under way, and no rate to spare.
	if backlog == 0 || o.OldestAge < linger+2*time.Second {
		return new(time.Duration)
	}
	seconds := float64(backlog) / (o.Rate - o.Inflow)
	if o.Rate <= o.Inflow || seconds > longestDrain.Seconds() {
		return nil
	}
	return new(time.Duration(seconds * float64(time.Second)))
}

// halted reports whether a lane has a backlog that does not move.
func halted(l *lanes.LaneStatus) bool { return l.Backlog > 0 && l.State.Halts() }

func (o *Outlook) add(other Outlook) {
	o.BacklogBytes += other.BacklogBytes
	o.OldestAge = max(o.OldestAge, other.OldestAge)
	o.Rate += other.Rate
	o.Inflow += other.Inflow
}

// addLanes fills in lanes, upstreams and their sums. The lanes of an upstream share
// its link, so what one no longer needs goes to the others; upstreams drain side by side.
func (r *Report) addLanes(s lanes.Status, inflow map[string]float64) {
	r.Lanes, r.Upstreams, r.Orphans, r.Drain = make([]Lane, 0, len(s.Lanes)), []Upstream{}, s.Orphans, new(time.Duration)
	sums, never := map[string]Outlook{}, map[string]bool{}
	for _, l := range s.Lanes {
		o := Outlook{BacklogBytes: l.BacklogBytes, OldestAge: l.OldestAge, Rate: l.Rate, Inflow: inflow[l.Topic]}
		if halted(&l) {
			never[l.Upstream] = true
		} else {
			o.Drain = drain(l.Backlog, o, l.Linger)
		}
		sum := sums[l.Upstream]
		sum.add(o)
		sums[l.Upstream] = sum
		r.add(o)
		r.Backlog += l.Backlog
		r.Lanes = append(r.Lanes, Lane{l, o.Inflow, o.Drain})
	}
	for _, u := range s.Upstreams {
		o := sums[u.Name]
		if !never[u.Name] {
			o.Drain = drain(u.Backlog, o, u.Linger)
		}
		if o.Drain == nil || r.Drain != nil && *o.Drain > *r.Drain {
			r.Drain = o.Drain
		}
		r.Upstreams = append(r.Upstreams, Upstream{u, o})
	}
}

// Estimate adds the inflow and the drain time to lanes. The result is not nil.
func (m *Monitor) Estimate(list []lanes.LaneStatus) []Lane {
	var r Report
	r.addLanes(lanes.Status{Lanes: list}, *m.inflow.Load())
	return r.Lanes
}
