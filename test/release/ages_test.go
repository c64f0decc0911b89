//go:build release

package release

import (
	"testing"
	"time"
)

// TestAgesUpgrade continues the running time by which a released store measures the ages of its records.
func TestAgesUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		c := newCore(t, "")
		c.editConfig("segment: 256KiB", "segment: 256KiB, topic_max_age: [{topics: [brief], max_age: 2s}]")
		c.start(released)
		broker := connect(t, c.broker, admin)
		broker.send("lasting", "kept")
		broker.send("brief", "expired")
		await(t, "the expiry of a message", func() bool { return broker.minOffset("brief") == 1 })
		c.Stop() // saves the ages, which a crash may lower
		c.start(released)
		how.stop(c.Child)
		before := c.storeClock()
		if before.Clock < 2*time.Second || len(before.Marks) == 0 {
			t.Fatalf("the released clock.json has %+v, want the age of the expired message", before)
		}

		c.start(current)
		broker = connect(t, c.broker, admin)
		if broker.minOffset("brief") != 1 {
			t.Error("an expired message is readable again")
		}
		broker.expect("lasting", "kept")
		c.Stop()
		// A store that cannot read the file may take ages from store times. It then counts all records as inherited.
		if got := c.storeClock(); got.Clock <= before.Clock || got.Inherited != before.Inherited {
			t.Errorf("clock.json has %+v, which does not continue %+v", got, before)
		}
	})
}

// storeClock is a part of clock.json.
type storeClock struct {
	Clock     time.Duration
	Inherited int64
	Marks     []struct{ At, End int64 }
}

func (c *core) storeClock() storeClock {
	c.t.Helper()
	return decode[storeClock](c.t, readFile(c.t, c.data, "broker", "clock.json"))
}
