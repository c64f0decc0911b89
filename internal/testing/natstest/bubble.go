package natstest

import (
	"runtime"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// Bubble is fixture.Bubble for tests that use the NATS client. The client keeps timers in a global
// sync.Pool, and a timer must not enter or leave a bubble, so Bubble empties the pool before and
// after the test. No other test may use NATS in parallel.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	emptyPools()
	defer emptyPools()
	fixture.Bubble(t, test)
}

// emptyPools empties every sync.Pool. A pooled item survives one collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
