package simulate

import (
	"cmp"
	"math"
	"slices"
)

// unsentBytes is what an unsent message adds to a drain, as measured on narrow links to a gateway. It takes a place
// in a batch, so the others need more requests.
const unsentBytes = 0.5

// A link is a Link under way. Its first day begins when it comes back.
type link struct {
	Link
	backlogRate float64 // see Scenario
	lanes       []lane
	day         int
	used        float64 // bytes of that day
}

// A lane is a stream on a link.
type lane struct {
	*stream
	cursor *float64
	cost   float64 // link bytes for each message of the stream, sent or not; above 0
}

func (l lane) waitingBytes() float64 { return (l.end - *l.cursor) * l.cost }
func (l lane) weight() float64       { return float64(l.Policy.Weight) }

func newLink(l Link, backlogRate float64, all []*stream) *link {
	k := &link{Link: l, backlogRate: backlogRate}
	for _, s := range all {
		if i := slices.Index(s.Links, l.Name); i >= 0 {
			k.lanes = append(k.lanes, lane{s, &s.cursors[i], s.WireBytes*(1-s.Unsent[l.Name]) + unsentBytes*s.Unsent[l.Name]})
		}
	}
	return k
}

// forward sends what a step allows, some seconds after the outage: by priority, then by weight.
func (k *link) forward(since, step float64) {
	if today := int(since / day.Seconds()); today != k.day {
		k.day, k.used = today, 0
	}
	left := float64(k.Rate) * step
	if k.DailyBudget > 0 {
		left = max(min(left, float64(k.DailyBudget)-k.used), 0)
	}
	released := cmp.Or(k.backlogRate*step, math.Inf(1))
	// Those that need less than their share come first, and leave the rest to the others.
	slices.SortFunc(k.lanes, func(a, b lane) int {
		return cmp.Or(cmp.Compare(b.Policy.Priority, a.Policy.Priority), cmp.Compare(a.waitingBytes()/a.weight(), b.waitingBytes()/b.weight()))
	})
	for i, l := range k.lanes {
		weights := 0.0
		for _, other := range k.lanes[i:] {
			if other.Policy.Priority == l.Policy.Priority {
				weights += other.weight()
			}
		}
		share := min(left*l.weight()/weights, l.Rate*step*l.cost+released*l.weight()/weights*l.WireBytes)
		sent := min(share, l.waitingBytes())
		*l.cursor = min(l.end, *l.cursor+share/l.cost)
		left, k.used = left-sent, k.used+sent
		released -= max(sent-l.Rate*step*l.cost, 0) / l.WireBytes
	}
}
