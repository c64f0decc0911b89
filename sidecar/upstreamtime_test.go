package sidecar

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

func TestTheCoreTellsAnEdgeHowWrongItsClockIs(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{startCluster(t).namesrv}, Network: network})
		if err != nil {
			t.Fatal(err)
		}
		var host hostclock.Host
		host.Set(8 * time.Hour)
		c := host.Boot()
		start(t, t.TempDir(), map[string]forward.Sender{"core": sender}, func(s *setup) { s.Spool.Clock = c }).must("orders", "x")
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

// An agent is that of an edge which has joined its core, and takes no calls.
type agent struct{ fleet.Agent }

func (agent) State() (fleet.Mode, fleet.Config) { return fleet.Off, fleet.Config{} }

// wantTrueTimes checks the readings of a topic at the core, whose bodies are the times at which they were taken.
func (c *cluster) wantTrueTimes(topic string, readings int) {
	c.t.Helper()
	all := slices.Concat(slices.Collect(maps.Values(c.read(topic)))...)
	for _, m := range all {
		if off := m.BornTimestamp - sure(strconv.ParseInt(string(m.Body), 10, 64)); max(off, -off) > 2000 {
			c.t.Errorf("reading %d is dated %d ms wrong", m.QueueOffset, off)
		}
	}
	if len(all) != readings {
		c.t.Errorf("the core has %d readings, want %d", len(all), readings)
	}
}

// The edge boots without a link, and has a second route to a server that does not tell its time.
func TestAnEdgeLearnsTheTimeBeforeItSendsOne(t *testing.T) {
	fixture.Slow(t)
	for name, ahead := range map[string]time.Duration{"not set": unsetClock, "at the shutdown": -62 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				core, s := startCluster(t), &datedSite{t: t, dir: t.TempDir()}
				run := func(c *clock.Clock) {
					toCore := sure(rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: network}))
					toCore.Features().UseAgent(agent{})
					toServer := sure(httpdriver.New(httpdriver.Options{URL: "http://" + datedServer + "/in", Network: network}))
					s.edge = start(t, s.dir, map[string]forward.Sender{"core": toCore, "up": toServer}, slowRetries(func(o *setup) {
						o.Spool.Clock, o.DefaultQueues = c, 1
						o.Lanes = []lanerule.Rule{{Topics: []string{"*"}, Upstream: "core"}, {Topics: []string{"*"}, Upstream: "up", Body: "{time} {body}"}}
					}))
				}
				core.stop()
				s.Set(-62 * time.Hour)
				run(s.Boot())
				s.edge.stop()
				s.Set(ahead)
				run(s.Boot())
				s.read()
				s.read()
				s.serve()
				core.start()
				time.Sleep(time.Minute)

				core.stop() // the next process cannot ask
				s.edge.stop()
				run(s.Restart())
				s.read()
				core.start()
				s.expect("", 0, 0, 0)
				s.edge.stop()
				s.Set(0)
				run(s.Boot())
				s.expect("", 0, 0, 0)
				core.wantTrueTimes("readings", 3)
			})
		})
	}
}

func TestACoreThatIsAwayHoldsUpNoOtherUpstream(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var host hostclock.Host
		host.Set(unsetClock)
		away, local := sure(rocketmq.New(rocketmq.Options{NameServers: []string{"127.0.0.1:9876"}, Network: network})), newScript(nil)
		start(t, t.TempDir(), map[string]forward.Sender{"core": away, "local": local}, func(s *setup) {
			s.Spool.Clock, s.DefaultQueues = host.Boot(), 1
		}).must("orders", "x")
		time.Sleep(3 * time.Second)
		local.wantBodies(t, "orders/0", 1, []string{"x"})
	})
}

func TestJetStreamTellsTheTimeBeforeTheFirstBatch(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		var host hostclock.Host
		host.Set(unsetClock)
		j := startJetStream(t)
		js := sure(jetstream.New(j.Connect()))
		stream := sure(js.CreateStream(deadline(t), jetstream.StreamConfig{Name: "S", Subjects: []string{"sluice.>"}}))
		sender := sure(natsdriver.New(natsdriver.Options{URL: j.URL(), Stream: "S", Network: network}))
		i := start(t, t.TempDir(), map[string]forward.Sender{"hub": sender}, func(s *setup) { s.Spool.Clock, s.Lanes[0].Body = host.Boot(), "{time}" })
		taken := time.Now()
		i.must("readings", "x")
		time.Sleep(time.Minute)
		if got := time.UnixMilli(sure(strconv.ParseInt(string(sure(stream.GetMsg(deadline(t), 1)).Data), 10, 64))); got.Sub(taken).Abs() > 2*time.Second {
			t.Errorf("the reading is dated %v, want %v", got, taken)
		}
	})
}
