package sidecar

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/upstream"
)

func TestTheCoreTellsAnEdgeHowWrongItsClockIs(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		sender, err := upstream.NewRocketMQ(upstream.RocketMQOptions{NameServers: []string{startCluster(t).namesrv}, Network: network})
		if err != nil {
			t.Fatal(err)
		}
		var host hostclock.Host
		host.Set(8 * time.Hour)
		c := host.Boot()
		start(t, t.TempDir(), map[string]upstream.Sender{"core": sender}, func(s *setup) { s.Spool.Clock = c }).must("orders", "x")
		time.Sleep(10 * time.Second)
		if f := c.Fault(); f.Of != "upstream core" || f.Ahead.Round(time.Minute) != 8*time.Hour {
			t.Errorf("got %+v", f)
		}
		host.Set(0)
		if f := c.Fault(); f != (clock.Fault{}) || !c.Read().Wall.Confirmed {
			t.Errorf("the right time is not confirmed: %+v", f)
		}
	})
}
