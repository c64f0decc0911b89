package configs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// manyStreams returns a file with n streams and n routes.
func manyStreams(n int) string {
	var streams, routes strings.Builder
	for i := range n {
		fmt.Fprintf(&streams, "{name: s%d, topics: [t%[1]d, 'p%[1]d-*']},", i)
		fmt.Fprintf(&routes, "{upstream: core, topics: [t%d, 'p%[1]d-*']},", i)
	}
	return fmt.Sprintf("{roles: [sidecar], sidecar: {streams: [%s], routes: [%s]}}", &streams, &routes)
}

func TestWorkIsProportionalToStreams(t *testing.T) {
	fixture.Slow(t)
	allocations := func(n int) float64 {
		return testing.AllocsPerRun(1, func() { parsed(t, Loader{}, manyStreams(n)) })
	}
	if few, many := allocations(100), allocations(1000); many > 12*few {
		t.Errorf("100 streams take %.0f allocations, and 1,000 take %.0f", few, many)
	}
}

func TestDiffHoldsOnlyKeysInUse(t *testing.T) {
	held := func(n int) int {
		c := parsed(t, Loader{}, manyStreams(n))
		inUse := map[string]bool{}
		c.markKeysInUse(c.elementNames(), inUse)
		keys, _ := c.entries(c.elementNames(), inUse)
		return len(keys)
	}
	if more := held(2) - held(1); more != 4 {
		t.Errorf("a stream and a route with two keys each take %d entries", more)
	}
}
