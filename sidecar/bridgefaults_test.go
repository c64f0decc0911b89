package sidecar

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/mqtt"
	"github.com/sluicemq/sluice/upstream/streams"
)

// cutPower runs the site while traffic does, up to a number of writes and syncs after that has begun, and leaves the directory as a
// power cut during the last would. It returns false if there were fewer.
func (b *bridge) cutPower(steps int64, rng *rand.Rand, traffic func()) (cut bool) {
	disk, left := sure(faultfs.New(b.dir)), filepath.Join(b.cloud.t.TempDir(), "left")
	b.change = func(s *setup) { s.Spool.FS, s.FS = disk, disk }
	b.start()
	var count atomic.Int64
	result := make(chan error, 1)
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if (op.Kind == faultfs.Sync || op.Kind == faultfs.Write) && count.Add(1) == steps {
			b.host.PowerOff()
			result <- disk.Crash(rng, left)
		}
		return nil
	})
	traffic()
	time.Sleep(2 * time.Second)
	disk.SetHook(nil)
	b.stop()
	b.change = nil
	if len(result) == 0 {
		return false
	}
	fixture.Must(b.t, <-result)
	b.dir = left
	return true
}

func TestBridgeStoresQoS2OnceAndReportsOtherRepeatsAfterAPowerCutAtEachStep(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b, operator, rng := c.newBridge(1, "cmd/#"), c.client(""), rand.New(rand.NewPCG(7, 4))
		operator.retain(1, "cmd/mode", "first")
		b.start()
		time.Sleep(settleTime)
		b.stop()
		rounds := 0
		traffic := func() {
			operator.publish(2, "cmd/step", "once", "once")
			operator.retain(1, "cmd/set", fmt.Sprint(rounds))
			operator.retain(2, "cmd/mode", fmt.Sprint("mode", rounds))
			rounds++
		}
		cut := true
		for cut && rounds < 1000 {
			cut = b.cutPower(int64(rounds+1), rng, traffic)
			b.start()
			time.Sleep(time.Second)
			b.client("cmd/mode").want(fmt.Sprint("cmd/mode mode", rounds-1))
			b.stop()
		}
		b.start()
		copies, repeats := map[string]int{}, 0
		for _, body := range b.commands() {
			copies[body]++
		}
		for n := range rounds {
			repeats += copies[fmt.Sprint(n)] - 1
			if copies[fmt.Sprint(n)] == 0 || copies[fmt.Sprint("mode", n)] != 1 {
				t.Errorf("round %d is lost or repeated: %v", n, copies)
			}
		}
		report := b.problem("downlink-repeats")
		reported := repeats == 0 && report == "" || strings.Contains(report, fmt.Sprintf("stored %d messages", repeats))
		if rounds < 5 || copies["once"] != 2*rounds || !reported || !cut && repeats == 0 {
			t.Errorf("got %v in %d rounds, with the report %q", copies, rounds, report)
		}
	})
}

func TestFullStreamWithholdsAcknowledgementsWhileForwardingContinues(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#")
		limited := streams.Policy{Name: "commands", Topics: []string{"commands"}, MaxMessages: 3, RetainFor: []string{"absent"}}
		b.change = func(s *setup) { s.Streams.Policies = []streams.Policy{limited} }
		b.start()
		operator, historian, large := c.client(""), c.client("level"), strings.Repeat("x", 200<<10)
		want := numbered("c", 10)
		for _, body := range want[:5] {
			operator.publish(1, "cmd/a", body)
			time.Sleep(time.Second)
		}
		b.awaitState(downlink.Blocked)
		for range 50 { // more than the inbox holds
			operator.publish(0, "cmd/a", large)
		}
		operator.publish(1, "cmd/a", want[5:]...)
		b.client("").publish(1, "level", "7")
		historian.want("level 7")

		next := b.sidecar.Settings()
		limited.MaxMessages = 0
		next.Streams.Policies = []streams.Policy{limited}
		b.sidecar.Apply(next)
		b.awaitState(downlink.Online)
		time.Sleep(2 * settleTime)
		all := b.commands()
		got := slices.DeleteFunc(slices.Clone(all), func(body string) bool { return body == large })
		dropped := 50 - (len(all) - len(got))
		if report := b.problem("downlink-gap"); !slices.Equal(got, want) || dropped == 0 || !strings.Contains(report, fmt.Sprintf("missed %d messages", dropped)) {
			t.Errorf("got %q and not %d with QoS 0, with the report %q", got, dropped, report)
		}
	})
}

func TestDownlinkWaitsWhileItsReceiptsCannotBeSaved(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#")
		disk := sure(faultfs.New(b.dir))
		b.change = func(s *setup) { s.Spool.FS, s.FS, s.MaxMessage = disk, disk, 100 }
		local, remote := b.start().client("cmd/#"), c.client("level")
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && strings.HasPrefix(filepath.Base(op.Name), "mqtt-") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		remote.publish(2, "cmd/a", "1")
		local.retain(1, "level", "7")
		remote.want("level 7")
		local.want()
		if d := b.downlink(); d.State == downlink.Online || !strings.Contains(d.LastError, "no space") {
			t.Errorf("got %+v", d)
		}
		disk.SetHook(nil)
		remote.publish(2, "cmd/a", strings.Repeat("x", 101), "2")
		local.want("cmd/a 1", "cmd/a 2")
		if got := b.problem("downlink-gap"); !strings.Contains(got, "missed 1 messages of cmd/# that were larger than max_message") {
			t.Errorf("got the problem %q", got)
		}
	})
}

// withScriptedServer starts a site whose server behaves as config says.
func withScriptedServer(t *testing.T, config mqtttest.Config, o mqtt.Options) (*bridge, *mqtttest.Server) {
	config.Delay = 100 * time.Millisecond
	server := mqtttest.Start(t, network, config)
	o.URL, o.Network = "mqtt://"+server.Address(), network
	return &bridge{instance: start(t, t.TempDir(), map[string]forward.Sender{"core": sure(mqtt.New(o))}, slowRetries(func(s *setup) {
		s.Downlinks = downlink.Settings{"d": {Upstream: "core", From: "cmd/#", To: "commands"}}
	}))}, server
}

func TestDenialsAreProblemsWhileForwardingContinues(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		version string
		denial  mqtttest.Verdict
		reason  string
	}{
		"reason code":       {"5", mqtttest.Verdict{Code: 0x87}, "not authorized"},
		"closed connection": {"3.1.1", mqtttest.Verdict{Close: true}, "the server denies it"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b, server := withScriptedServer(t, mqtttest.Config{
					Grant: func(string) mqtttest.Verdict { return c.denial },
					Judge: func(m mqtttest.Message) (v mqtttest.Verdict) {
						if m.Topic == "online" {
							return c.denial
						}
						return v
					},
				}, mqtt.Options{Version: c.version, StatusTopic: "online"})
				b.must("readings", "21.5")
				time.Sleep(settleTime)
				filter, status := b.problem("downlink-offline"), b.problem("mqtt-status-denied")
				if len(server.Messages()) != 1 || !strings.Contains(b.downlink().LastError, c.reason) || filter == "" || !strings.Contains(status, c.reason) {
					t.Errorf("got %d messages, %+v and the problems %q and %q", len(server.Messages()), b.downlink(), filter, status)
				}
				server.Configure(func(config *mqtttest.Config) {
					config.Grant, config.Judge = func(string) (v mqtttest.Verdict) { return v }, nil
				})
				time.Sleep(time.Minute)
				if got := b.problem("downlink-offline") + b.problem("mqtt-status-denied"); got != "" {
					t.Errorf("the problems stay: %s", got)
				}
			})
		})
	}
}

func TestPacketIDOfAnUnreleasedMessageCostsNoLaterOne(t *testing.T) {
	fixture.Slow(t)
	for _, version := range []string{"5", "3.1.1"} {
		t.Run(version, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				grant := func(string) (v mqtttest.Verdict) { return v }
				b, server := withScriptedServer(t, mqtttest.Config{Grant: grant}, mqtt.Options{Version: version, QoS: 2})
				b.must("readings", "first")
				time.Sleep(settleTime)
				b.must("readings", "interrupted") // it gets the second id, and the first when it is sent again
				time.Sleep(50 * time.Millisecond)
				server.Stop()
				server.Restart()
				time.Sleep(settleTime)
				bodies := numbered("later", 40)
				b.mustLines("readings", "key", bodies...)
				time.Sleep(2 * settleTime)
				var got []string
				for _, m := range server.Messages() {
					got = append(got, string(m.Payload))
				}
				if want := slices.Concat([]string{"first", "interrupted", "interrupted"}, bodies); !slices.Equal(got, want) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestRenamingABlockedDownlinkLosesNothing(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#")
		b.change = func(s *setup) {
			s.Streams.Policies = []streams.Policy{{Name: "commands", Topics: []string{"commands"}, MaxMessages: 1, RetainFor: []string{"absent"}}}
		}
		local, operator := b.start().client("#"), c.client("")
		operator.publish(2, "cmd/a", "1")
		local.want("cmd/a 1")
		operator.publish(2, "cmd/a", "2", "3")
		b.awaitState(downlink.Blocked)
		b.sub.To = "roomy"
		b.reload(false, downlink.Settings{"e": b.sub})
		local.want("cmd/a 2", "cmd/a 3")
		b.wantNoReport()
	})
}
