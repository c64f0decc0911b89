package sidecar

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/upstream/forward"
	mqttdriver "github.com/sluicemq/sluice/upstream/mqtt"
)

// reconnectTime is long enough for a site to find that its link works again.
const reconnectTime = 3 * time.Minute

func (c *cloud) loseState() {
	c.stop()
	c.start(c.t.TempDir())
}

func TestServerThatHasLostItsStateGetsTheSitesOwnValues(t *testing.T) {
	fixture.Slow(t)
	for _, filter := range []string{"", "cmd/#", "#"} {
		t.Run("downlink "+filter, func(t *testing.T) {
			withCloud(t, func(t *testing.T, c *cloud) {
				b := c.newBridge(1, filter)
				b.options.AddPrefix = "site/"
				b.change = func(s *setup) {
					s.Lanes[0].Filter = "MQTT_TOPIC <> 'private' AND MQTT_CLIENT IS NOT NULL"
					if filter == "" {
						s.Downlinks = nil
					}
				}
				b.boot()
				c.client("").retain(1, "cmd/mode", "eco")
				time.Sleep(settleTime)
				local, want := b.client(""), []string{}
				for _, name := range numbered("config", 70) {
					local.retain(1, name, "x")
					want = append(want, "site/"+name+" x")
				}
				local.retain(1, "private", "x")
				local.retain(1, "cleared", "x")
				local.retain(1, "cleared", "")
				time.Sleep(settleTime)

				watcher := c.client("site/#")
				watcher.want(want...)
				b.cutLink()
				time.Sleep(reconnectTime)
				b.stop()
				b.boot()
				time.Sleep(reconnectTime)
				watcher.want()

				c.loseState()
				watcher = c.client("#")
				time.Sleep(reconnectTime)
				watcher.want(want...)
			})
		})
	}
}

func TestResendGoesOnAfterARestart(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#").start()
		local := b.client("")
		local.retain(1, "config", "x")
		local.retain(1, "door", "locked")
		time.Sleep(settleTime)
		heal := c.wan.Block(b.ip, cloudIP)
		local.retain(1, "door", "open")
		b.stop()
		c.loseState()
		heal()
		b.start()
		time.Sleep(time.Second) // the server has the new session, and the site still waits for replays
		b.stop()
		c.client("#").want("door open")
		b.start()
		time.Sleep(settleTime)
		c.client("#").want("config x", "door open")
	})
}

func TestNewSessionLeavesTheServerItsNewerValue(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "#").start()
		b.client("").retain(1, "limit", "site")
		time.Sleep(settleTime)
		b.stop()
		c.client("").retain(1, "limit", "operator")
		b.options.ClientID = "has no session"
		b.start()
		time.Sleep(settleTime)
		c.client("#").want("limit operator")
		b.client("#").want("limit operator")
	})
}

func TestReplayLeavesTheSiteItsChangesThatAreOnTheirWay(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b, operator := c.newBridge(1, "#").start(), c.client("")
		for _, name := range []string{"changed", "cleared", "contested", "contested with QoS 0"} {
			b.client("").retain(1, name, "old")
		}
		time.Sleep(settleTime)
		heal := c.wan.Block(b.ip, cloudIP)
		local := b.client("")
		for name, value := range map[string]string{"changed": "new", "cleared": "", "contested": "site", "contested with QoS 0": "site"} {
			local.retain(1, name, value)
		}
		time.Sleep(reconnectTime)
		operator.retain(1, "contested", "operator")
		operator.retain(0, "contested with QoS 0", "operator")
		b.stop()
		heal()
		b.start()
		time.Sleep(settleTime)
		want := []string{"changed new", "contested site", "contested with QoS 0 site"}
		b.client("#").want(want...)
		c.client("#").want(want...)
		if got := b.commands(); !slices.Equal(got, []string{"operator", "operator"}) {
			t.Errorf("got the commands %q", got)
		}
	})
}

func TestReplaySetsAValueThatIsMissingAndDeliversNothing(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b, operator, large := c.newBridge(1, "cmd/#"), c.client(""), strings.Repeat("x", 2000)
		b.change = func(s *setup) { s.MQTT.MaxRetained = 1 << 10 }
		operator.retain(1, "cmd/large", large)
		b.start()
		time.Sleep(settleTime)
		operator.retain(1, "cmd/live", "1") // 3.1.1 clears its flag
		time.Sleep(settleTime)
		b.stop()
		b.change = nil
		b.start()
		time.Sleep(settleTime)
		b.client("#").want("cmd/large "+large, "cmd/live 1")
		b.wantNoReport()
		if len(b.commands()) != 2 {
			t.Errorf("got %d commands, want 2", len(b.commands()))
		}
	})
}

func TestRefusedValuesAreReportedAndHoldUpNoOthers(t *testing.T) {
	fixture.Slow(t)
	for name, denial := range map[string]mqtttest.Verdict{"reason code": {Code: 0x87}, "closed connection": {Close: true}, "silence": {Ignore: true}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				server := mqtttest.Start(t, network, mqtttest.Config{Delay: 100 * time.Millisecond})
				sender := sure(mqttdriver.New(mqttdriver.Options{URL: "mqtt://" + server.Address(), Network: network}))
				b := &bridge{instance: start(t, t.TempDir(), map[string]forward.Sender{"core": sender}, slowRetries(func(s *setup) {
					s.MQTT.Listen, s.MQTT.Routes = "127.0.0.1:0", []mqtt.Route{{Filter: "#", Topic: "mqtt"}}
				}))}
				local := newDevice(t, network, b.sidecar.MQTTAddr().String(), "")
				for _, name := range []string{"a", "denied", "z"} {
					local.retain(1, name, name)
				}
				time.Sleep(settleTime)
				server.Stop()
				server.ForgetSessions()
				server.Configure(func(c *mqtttest.Config) {
					c.Judge = func(m mqtttest.Message) mqtttest.Verdict {
						return map[string]mqtttest.Verdict{"denied": denial}[m.Topic]
					}
				})
				server.Restart()
				time.Sleep(reconnectTime)
				var got []string
				for _, m := range server.Messages()[3:] {
					got = append(got, m.Topic)
				}
				if report := b.problem("mqtt-retained-refused"); !slices.Equal(got, []string{"a", "z"}) || !strings.Contains(report, `"denied"`) {
					t.Errorf("got %q again, with the report %q", got, report)
				}
				server.Configure(func(c *mqtttest.Config) { c.Judge = nil })
				local.retain(1, "denied", "allowed")
				time.Sleep(settleTime)
				if b.problem("mqtt-retained-refused") != "" {
					t.Error("the problem stays")
				}
			})
		})
	}
}

// Each end sets and clears values of its own, through random faults.
func TestBothEndsHaveTheNewestValuesAfterRandomFaults(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCloud(t, func(t *testing.T, c *cloud) {
				b, rng, values := c.newBridge(1, "#").start(), rand.New(rand.NewPCG(seed, 92)), map[string]string{}
				local, operator := b.client(""), c.client("")
				for step := range 60 {
					switch n := rng.IntN(12); n {
					case 0:
						b.cutLink()
					case 1:
						time.AfterFunc(time.Duration(rng.IntN(20))*time.Second, c.wan.Block(b.ip, cloudIP))
					case 2:
						b.stop()
						b.boot()
						local = b.client("")
					default:
						owner, name := local, fmt.Sprint("site/", rng.IntN(3))
						if n > 8 {
							owner, name = operator, fmt.Sprint("operator/", rng.IntN(3))
						}
						values[name] = []string{"", "same", fmt.Sprint(step), fmt.Sprint(step)}[rng.IntN(4)]
						owner.retain(1, name, values[name])
					}
					time.Sleep(time.Duration(rng.ExpFloat64()*rng.ExpFloat64()*500) * time.Millisecond)
				}
				time.Sleep(reconnectTime)
				if c.version == "3.1.1" { // only a replay shows which messages are retained
					b.cutLink()
					time.Sleep(reconnectTime)
				}
				var all, own []string
				for name, value := range values {
					if value != "" {
						all = append(all, name+" "+value)
					}
					if value != "" && strings.HasPrefix(name, "site/") {
						own = append(own, name+" "+value)
					}
				}
				c.client("#").want(all...)
				b.client("#").want(all...)
				c.loseState()
				time.Sleep(reconnectTime)
				c.client("#").want(own...)
			})
		})
	}
}
