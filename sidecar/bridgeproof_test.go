package sidecar

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/mqtt"
)

func grantQoS1(string) mqtttest.Verdict { return mqtttest.Verdict{Code: 1} }

// publish311 returns a PUBLISH with QoS 1 and the packet id 1, which some servers use again at once.
func publish311(t *testing.T, topic, payload string, retain, duplicate bool) []byte {
	var out bytes.Buffer
	header := packets3.FixedHeader{MessageType: packets3.Publish, Qos: 1, Retain: retain, Dup: duplicate}
	fixture.Must(t, (&packets3.PublishPacket{FixedHeader: header, MessageID: 1, TopicName: topic, Payload: []byte(payload)}).Write(&out))
	return out.Bytes()
}

func TestNeitherARetainFlagNorAnOldPacketIDCostsACommand(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		payload           string // of the command that waits during an outage
		retain, duplicate bool
		reported          bool
	}{
		"flag on a new value":    {payload: "stop", retain: true},
		"flag on an equal value": {payload: "start", retain: true, reported: true},
		"old packet id":          {payload: "start", duplicate: true, reported: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b, server := withScriptedServer(t, mqtttest.Config{Grant: grantQoS1}, mqtt.Options{Version: "3.1.1"})
				connect := func(queued []byte, replayed string) {
					server.Stop()
					server.Configure(func(config *mqtttest.Config) { config.Queued = queued })
					server.Restart()
					time.Sleep(time.Minute)
					server.Send(publish311(t, "cmd/pump", replayed, true, false))
					time.Sleep(settleTime)
				}
				time.Sleep(settleTime)
				connect(nil, "start")
				connect(nil, "start")
				connect(publish311(t, "cmd/pump", c.payload, c.retain, c.duplicate), c.payload)
				if got, report := b.commands(), b.problem("downlink-repeats"); !slices.Equal(got, []string{"start", c.payload}) || (report != "") != c.reported {
					t.Errorf("got %q, with the report %q", got, report)
				}
			})
		})
	}
}

// mosquitto 2.0.11 does that after a restart, with the messages beyond its window.
func TestQoS2MessageThatComesAgainAfterItsReleaseIsReported(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		b, server := withScriptedServer(t, mqtttest.Config{Grant: grantQoS1}, mqtt.Options{Version: "3.1.1"})
		const first, again, release = "\x34\x0a\x00\x05cmd/a\x00\x01x", "\x3c\x0a\x00\x05cmd/a\x00\x01x", "\x62\x02\x00\x01"
		for _, packet := range []string{first, again, release, first, release, again} {
			time.Sleep(settleTime)
			server.Send([]byte(packet))
		}
		time.Sleep(settleTime)
		if got, report := b.commands(), b.problem("downlink-repeats"); len(got) != 3 || !strings.Contains(report, "stored 1 messages") {
			t.Errorf("got %q, with the report %q", got, report)
		}
	})
}

func TestOnlyACountedEchoIsDroppedWhereAServerIgnoresNoLocal(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		b, server := withScriptedServer(t, mqtttest.Config{Grant: grantQoS1}, mqtt.Options{Topic: "cmd/state"})
		b.must("readings", "on")
		time.Sleep(time.Second)
		own := server.Messages()[0].Publish
		foreign := packets.Publish{Topic: own.Topic, Payload: own.Payload, Properties: new(packets.Properties)}
		for _, p := range []*packets.Publish{&foreign, &own} {
			var out bytes.Buffer
			sure(p.WriteTo(&out))
			server.Send(out.Bytes())
		}
		time.Sleep(settleTime)
		b.wantNoReport()
		if len(b.commands()) != 1 || b.downlink().Looped != 1 {
			t.Errorf("got %q and %+v", b.commands(), b.downlink())
		}
	})
}

func TestCommandWithAReadingsPropertiesIsDeliveredAndNotForwarded(t *testing.T) {
	fixture.Slow(t)
	withCloudOf(t, "5", func(t *testing.T, c *cloud) {
		b, archive := c.newBridge(1, "cmd/#"), mqtttest.Start(t, network, mqtttest.Config{})
		b.options.OmitMetadata = false
		b.change = func(s *setup) {
			s.Upstreams["archive"] = lanes.Upstream{Sender: sure(mqtt.New(mqtt.Options{URL: "mqtt://" + archive.Address(), Network: network}))}
			s.Lanes = append(s.Lanes, lanerule.Rule{Topics: []string{"commands"}, Upstream: "archive"})
		}
		valve, flow := b.start().client("cmd/#"), c.client("level")
		valve.publish(1, "level", "90")
		copied := flow.take()[0].Properties.User
		sure(flow.Publish(t.Context(), &paho.Publish{QoS: 1, Retain: true, Topic: "cmd/valve", Payload: []byte("close"), Properties: &paho.PublishProperties{User: copied}}))
		flow.publish(1, "cmd/lamp", "on")
		valve.want("cmd/valve close", "cmd/lamp on")
		b.client("cmd/#").want("cmd/valve close")
		if got := archive.Messages(); len(got) != 1 || got[0].Topic != "cmd/lamp" || !strings.Contains(b.problem("downlink-repeats"), "name this edge") {
			t.Errorf("the archive has %v, and the report is %q", got, b.problem("downlink-repeats"))
		}
	})
}

func TestMessagesKeepTheirPropertiesInBothDirections(t *testing.T) {
	fixture.Slow(t)
	withCloudOf(t, "5", func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "#").start()
		local, remote := b.client("#"), c.client("#")
		user := paho.UserProperties{{Key: "z", Value: "1,2"}, {Key: "a"}, {Key: "TAGS", Value: "t"}, {Key: "z", Value: "ü"}, {Value: "no name"}, {Key: "UNIQ_KEY", Value: "id"}, {Key: "z"}}
		heal := c.wan.Block(b.ip, cloudIP)
		time.Sleep(reconnectTime)
		for _, d := range []*device{local, remote} {
			for _, seconds := range []uint32{60, 3600} {
				sure(d.Publish(t.Context(), &paho.Publish{QoS: 1, Topic: "gate", Payload: fmt.Append(nil, seconds), Properties: &paho.PublishProperties{
					User: user, PayloadFormat: new(byte(1)), MessageExpiry: &seconds,
				}}))
			}
		}
		time.Sleep(100 * time.Second)
		heal()
		time.Sleep(reconnectTime)
		for _, d := range []*device{local, remote} {
			got := d.take()
			if len(got) != 1 {
				t.Fatalf("got %v", got)
			}
			if p := got[0].Properties; !slices.Equal(p.User, user) || p.PayloadFormat == nil || p.MessageExpiry == nil || *p.MessageExpiry > 3505 || *p.MessageExpiry < 3300 {
				t.Errorf("got %v", got[0])
			}
		}
		if s := b.sidecar.Status(); s.Upstreams[0].Expired != 1 || s.Gaps.Records > 0 || s.Backlog > 0 {
			t.Errorf("got %+v", s)
		}
	})
}

func TestClientKeepsItsOrderAcrossTopics(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b, home, want := c.newBridge(1, "cmd/#"), c.client("#"), numbered("topic", 200)
		b.change = func(s *setup) { s.DefaultQueues = 4 }
		heal := c.wan.Block(b.ip, cloudIP)
		b.boot()
		hub := b.client("")
		for _, name := range want {
			hub.publish(1, name, "x")
		}
		heal()
		time.Sleep(reconnectTime)
		var got []string
		for _, p := range home.take() {
			got = append(got, p.Topic)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
	})
}

func TestGrantsThatCannotKeepCommandsAreNotices(t *testing.T) {
	fixture.Slow(t)
	for want, c := range map[string]struct {
		qos     byte
		seconds uint32
	}{"only QoS 0 for cmd/#": {0, 1 << 20}, "only 0s": {1, 0}, "only 1h0m0s": {2, 3600}, "": {1, 86400}} {
		bubble(t, func(t *testing.T) {
			b, _ := withScriptedServer(t, mqtttest.Config{
				Limits: packets.Properties{SessionExpiryInterval: &c.seconds}, Grant: func(string) mqtttest.Verdict { return mqtttest.Verdict{Code: c.qos} },
			}, mqtt.Options{})
			time.Sleep(settleTime)
			if got := b.problem("mqtt-commands-at-risk"); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("got the problem %q, want %q", got, want)
			}
		})
	}
}
