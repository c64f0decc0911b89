package backpressure

import (
	"maps"
	"slices"
	"testing"
)

func TestDecide(t *testing.T) {
	const limit = 100
	full := Route{Upstream: "db", Topic: "readings", Span: 101}
	for name, c := range map[string]struct {
		routes    []Route
		topics    map[string]string
		upstreams []string
	}{
		"an outage within the limit":    {routes: []Route{{"db", "readings", 100, true}}},
		"a span above the limit":        {[]Route{full}, map[string]string{"readings": "db"}, []string{"db"}},
		"a topic that keeps up goes on": {[]Route{full, {"db", "alarms", 25, false}}, map[string]string{"readings": "db"}, []string{"db"}},
		"a topic that is behind waits too": {
			[]Route{full, {"db", "alarms", 26, false}}, map[string]string{"readings": "db", "alarms": "db"}, []string{"db"}},
		"so does one that is halted at another upstream": {
			[]Route{{"lake", "logs", 1, true}, full}, map[string]string{"readings": "db", "logs": "lake"}, []string{"db"}},
		"the route above the limit is named, if it comes first": {
			[]Route{full, {"lake", "readings", 1, true}}, map[string]string{"readings": "db"}, []string{"db"}},
		"or last": {[]Route{{"lake", "readings", 1, true}, full}, map[string]string{"readings": "db"}, []string{"db"}},
	} {
		got := Decide(c.routes, limit)
		if !maps.Equal(got.Topics, c.topics) || !slices.Equal(got.Upstreams, c.upstreams) {
			t.Errorf("%s: got %v, want %v for %v", name, got, c.topics, c.upstreams)
		}
	}
}

// A store deletes its oldest segment when the last one is half full, and a backlog may begin at the end of the oldest.
func TestLimitComesBeforeTheFirstDeletion(t *testing.T) {
	const segment = 1 << 20
	for segments := int64(3); segments < 100; segments++ {
		capacity := segments * segment
		limit, resume := Limit(capacity, segment, false), Limit(capacity, segment, true)
		if deletesAt := capacity - segment - segment/2; limit > deletesAt-segment/2 {
			t.Errorf("%d segments: the limit is %d, and a span of %d can be deleted", segments, limit, deletesAt)
		}
		if limit < WarningSpan(capacity) || resume >= limit || resume < limit/2 {
			t.Errorf("%d segments: warning at %d, limit %d, and %d while sidecars wait", segments, WarningSpan(capacity), limit, resume)
		}
	}
}
