package sidecar

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestStoredCommandExpires(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		var clocks hostclock.Host
		c, dir := rocketCommander(t), t.TempDir()
		c.sub.To = "orders"
		boot := func(senders map[string]forward.Sender) *instance {
			senders["core"] = c.sender()
			return start(t, dir, senders, func(o *setup) {
				withPolicy(streams.Policy{TTL: 72 * time.Hour})(o)
				o.Downlinks, o.Spool.Clock = downlink.Settings{"d": c.sub}, clocks.Boot()
			})
		}
		c.publish("short", "30s")
		c.publish("long", "10m")
		c.publish("plain", "")
		s := boot(map[string]forward.Sender{"local": cutOff{newScript(nil)}})
		await(t, "the commands", func() bool { return s.downlink().Stored == 3 })
		clocks.Set(time.Hour)
		s.wantLocal("short", "long", "plain")
		clocks.Set(0)
		time.Sleep(30 * time.Second)
		s.wantLocal("long", "plain")
		s.stop()

		clocks.Set(48 * time.Hour)
		local := newScript(nil)
		s = boot(map[string]forward.Sender{"local": local})
		time.Sleep(time.Second)
		s.wantLocal("plain")
		time.Sleep(15 * time.Second) // after a boot, a route waits for the clock to be set
		local.wantBodies(t, "orders/0", 1, []string{"plain"})
		clocks.Set(96 * time.Hour)
		time.Sleep(time.Second)
		s.wantLocal()
		if s.downlink().Expired != 3 {
			t.Errorf("%d commands count as expired, want 3", s.downlink().Expired)
		}
	})
}

func TestStepAtTheCoreChangesNoAgeOfACommand(t *testing.T) {
	fixture.Slow(t)
	for _, ahead := range [][2]time.Duration{{unsetClock, 0}, {0, 72 * time.Hour}, {time.Hour, 0}} {
		bubble(t, func(t *testing.T) {
			core := startCluster(t)
			c := commanderAt(t, core)
			c.sub.To = "orders"
			core.step.Store(int64(ahead[0]))
			c.publish("old", "30s")
			c.publish("before", "10m")
			time.Sleep(time.Minute)
			core.step.Store(int64(ahead[1]))
			c.publish("after", "30s")
			s := start(t, t.TempDir(), map[string]forward.Sender{"core": c.sender()}, func(o *setup) {
				o.Downlinks, o.DefaultQueues = downlink.Settings{"d": c.sub}, 1
			})
			time.Sleep(3 * time.Second)
			core.step.Store(int64(ahead[0]))
			c.publish("online", "30s")
			time.Sleep(3 * time.Second)
			s.wantLocal("before", "after", "online")
		})
	}
}

func TestCommandThatAClockAheadHasDatedExpiresAfterARestart(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		c := commanderAt(t, core)
		c.sub.To = "orders"
		core.step.Store(int64(time.Hour))
		c.publish("short", "30s")
		c.publish("long", "10m")
		core.stop()
		core.step.Store(0)
		core.start()
		time.Sleep(time.Minute)
		c.publish("new", "30s")
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": c.sender()}, func(o *setup) {
			o.Downlinks, o.DefaultQueues = downlink.Settings{"d": c.sub}, 1
		})
		time.Sleep(3 * time.Second)
		s.wantLocal("long", "new")
	})
}
