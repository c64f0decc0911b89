// Package backpressure decides which topics a broker that has routes and deletes unread messages stops accepting from sidecars.
//
// It deletes only its oldest segment, so all that was stored after a route's oldest unsent message counts against
// its space, also in other topics. That amount is the route's span. While one span exceeds the limit, the routes that
// do not keep up get nothing more from sidecars, which have spools of their own. The rest of the store is left to
// other topics and to producers that cannot wait.
package backpressure

import (
	"maps"
	"slices"
)

// A Route is one topic on its way to one upstream.
type Route struct {
	Upstream, Topic string
	Span            int64 // bytes of the log from its oldest unsent message on
	Halted          bool  // it has a backlog, and its upstream accepts nothing
}

// WarningSpan returns the span from which a backlog is reported in a store that can hold capacity bytes. A store can
// have as few as three segments and deletes ahead of need, so a half could come too late.
func WarningSpan(capacity int64) int64 { return capacity / 3 }

// Limit returns the span from which sidecars wait: half of the store, or less if that has few segments. While they
// wait it is a little lower, so that a slow route does not change the decision with each batch.
func Limit(capacity, segment int64, waiting bool) int64 {
	limit := max(min(capacity/2, capacity-2*segment), WarningSpan(capacity))
	if waiting {
		return limit - limit/8
	}
	return limit
}

// A Decision says what sidecars have to keep. The zero value accepts everything.
type Decision struct {
	Topics    map[string]string // the upstream for which each rejected topic waits
	Upstreams []string          // those with a span above the limit, sorted
}

// Decide returns the decision for the routes that are in force.
func Decide(routes []Route, limit int64) Decision {
	exceeding := map[string]bool{}
	for _, r := range routes {
		if r.Span > limit {
			exceeding[r.Upstream] = true
		}
	}
	if len(exceeding) == 0 {
		return Decision{}
	}
	d := Decision{Topics: map[string]string{}, Upstreams: slices.Sorted(maps.Keys(exceeding))}
	for _, r := range routes {
		behind := r.Halted || r.Span > limit/4
		if behind && !exceeding[d.Topics[r.Topic]] {
			d.Topics[r.Topic] = r.Upstream
		}
	}
	return d
}
