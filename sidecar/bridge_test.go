package sidecar

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestBridgesWithAllTopicsBothWaysHaveNoLoopsOrEchoes(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		a, b := c.newBridge(1, "#").start(), c.newBridge(2, "#").start()
		atA, atB, atCloud := a.client("#"), b.client("#"), c.client("#")
		a.client("").publish(1, "lamp", "on", "on")
		b.client("").publish(2, "lamp", "on")
		c.client("").publish(0, "lamp", "on", "")
		for _, d := range []*device{atA, atB, atCloud} {
			d.want("lamp on", "lamp on", "lamp on", "lamp on", "lamp ")
		}
		a.stop()
		a.start()
		atB.want()
		if got := a.commands(); len(got) != 3 {
			t.Errorf("got the commands %q", got)
		}
		a.wantNoReport()
		b.wantNoReport()
	})
}

func TestBridgeReportsEachEchoThatItDelivers(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "#").start()
		sensor := b.client("")
		for n := range 12 { // a cut at each step of a message and its echo
			sensor.publish(1, "level", fmt.Sprint(n))
			time.Sleep(time.Duration(n) * 7 * time.Millisecond)
			b.cutLink()
			time.Sleep(time.Second)
		}
		time.Sleep(settleTime)
		delivered, report := len(b.commands()), b.problem("downlink-repeats")
		if (delivered > 0) != (c.version == "3.1.1") || delivered > 0 && !strings.Contains(report, fmt.Sprintf("delivered %d messages", delivered)) {
			t.Errorf("%d echoes are delivered, with the report %q", delivered, report)
		}
		// The echo of a message that never arrived must not cost a real one.
		before := len(b.commands())
		c.client("").publish(1, "level", "0", "1", "2")
		time.Sleep(settleTime)
		if got := b.commands()[before:]; !slices.Equal(got, []string{"0", "1", "2"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestBridgeRenamesTopicsAndTheirReplies(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "down/{edge}/#")
		b.options.RemovePrefix, b.options.AddPrefix, b.sub.RemovePrefix, b.sub.AddPrefix = "out/", "up/{edge}/", "down/{edge}/", "in/"
		local, remote := b.start().client("#"), c.client("#")
		asking := func(topic, response string) *paho.Publish {
			return &paho.Publish{QoS: 1, Topic: topic, Properties: &paho.PublishProperties{
				ResponseTopic: response, CorrelationData: []byte{0, 1}, ContentType: "text/plain", User: paho.UserProperties{{Key: "DELAY", Value: "3"}},
			}}
		}
		sure(remote.Publish(t.Context(), asking("down/site1/valve", "up/site1/result")))
		sure(local.Publish(t.Context(), asking("out/question", "in/answer")))
		var got []string
		for _, p := range append(local.take(), remote.take()...) {
			got = append(got, fmt.Sprintf("%s %s %x %s %v", p.Topic, p.Properties.ResponseTopic, p.Properties.CorrelationData, p.Properties.ContentType, p.Properties.User))
		}
		want := []string{"in/valve out/result 0001 text/plain [{DELAY 3}]", "up/site1/question down/site1/answer 0001 text/plain [{DELAY 3}]"}
		if c.version == "3.1.1" {
			want = []string{"in/valve    []", "up/site1/question    []"}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestRetainedCommandRunsOnce(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		operator, b := c.client(""), c.newBridge(1, "#")
		operator.retain(1, "mode", "eco")
		operator.retain(0, "limit", "7")
		b.start().client("#").want("mode eco", "limit 7")
		b.client("").retain(1, "own", "x")
		operator.retain(1, "mode", "full")
		operator.retain(1, "mode", "full")
		operator.retain(1, "new", "1")
		time.Sleep(settleTime)
		b.cutLink()
		time.Sleep(settleTime)
		operator.publish(1, "new", "not retained")
		time.Sleep(settleTime)

		b.stop()
		operator.retain(2, "new", "2")
		operator.retain(0, "limit", "8")
		operator.retain(1, "own", "y")
		b.start()
		time.Sleep(settleTime)
		b.client("limit").want("limit 8")
		b.client("own").want("own y")
		b.wantNoReport()

		b.stop()
		b.options.ClientID = "has no session"
		b.start().client("mode").want("mode full")
		got := b.commands()
		slices.Sort(got)
		if want := []string{"1", "2", "7", "8", "eco", "full", "full", "not retained", "y"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// 3.1.1 does not say whether a message is retained, so the replay of an earlier one may be a new value.
func TestReplayAfterAnotherMessageIsReportedUnder311(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		operator, b := c.client(""), c.newBridge(1, "#").start()
		operator.retain(1, "mode", "eco")
		operator.publish(1, "mode", "not retained")
		for range 2 {
			time.Sleep(settleTime)
			b.cutLink()
		}
		time.Sleep(settleTime)
		b.client("mode").want("mode eco")
		want, report := []string{"eco", "not retained"}, b.problem("downlink-repeats")
		if c.version == "3.1.1" {
			want = append(want, "eco")
		}
		if got := b.commands(); !slices.Equal(got, want) || strings.Contains(report, "1 retained messages") != (len(want) == 3) {
			t.Errorf("got %q, with the report %q", got, report)
		}
	})
}

func TestServerEndsWithTheNewestRetainedValue(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#")
		b.change = func(s *setup) {
			up := s.Upstreams["core"]
			up.FreshShare, s.Streams.Policies = 0.3, []streams.Policy{{Name: "mqtt", Topics: []string{"mqtt"}, Order: streams.OrderNone}}
			up.Profiles = map[string]lanes.Profile{lanes.DefaultProfile: {Rate: 4000}}
			s.Upstreams["core"] = up
		}
		heal := c.wan.Block(b.ip, cloudIP)
		b.boot()
		sensor, watcher := b.client(""), c.client("tank")
		for i, level := range numbered("old", 1500) {
			sensor.retain(0, "tank", level)
			if i == 0 { // until the route knows of the outage, a part of the burst could become its live data
				time.Sleep(time.Minute)
			}
		}
		time.Sleep(settleTime)
		heal()
		b.awaitState(downlink.Online)
		time.Sleep(time.Second)
		sensor.retain(1, "tank", "newest")
		time.Sleep(time.Second)
		b.stop() // the rest of the backlog goes after a restart
		b.start()
		time.Sleep(time.Minute)
		got := watcher.take()
		at := slices.IndexFunc(got, func(p *paho.Publish) bool { return string(p.Payload) == "newest" })
		if len(got) < 1501 || at < 0 || at > 1200 {
			t.Fatalf("the newest value is message %d of %d, so it has not overtaken", at, len(got))
		}
		c.client("tank").want("tank newest")
	})
}

func TestStatusTopicTellsThatASiteIsGone(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b, watcher := c.newBridge(1, "#"), c.client("#")
		b.options.StatusTopic = "sites/{edge}"
		local := b.start().client("#")
		watcher.want("sites/site1 1")
		heal := c.wan.Block(b.ip, cloudIP)
		time.Sleep(90 * time.Second)
		watcher.want("sites/site1 0")
		heal()
		b.awaitState(downlink.Online)
		time.Sleep(settleTime)
		c.client("#").want("sites/site1 1")
		local.want()
		b.stop()
		c.client("#").want("sites/site1 0")

		b.change = func(s *setup) { s.Downlinks, s.Lanes = nil, nil }
		b.boot()
		time.Sleep(settleTime)
		c.client("#").want("sites/site1 1")
	})
}

func TestLostSessionIsAGap(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#").start()
		b.stop()
		c.loseState()
		valve := b.start().client("#")
		c.client("").publish(1, "cmd/valve", "open")
		valve.want("cmd/valve open")
		if got := b.problem("downlink-gap"); !strings.Contains(got, "no longer had its session") || b.sidecar.Status().Gaps.Records != 1 {
			t.Errorf("got the problem %q and the gaps %+v", got, b.sidecar.Status().Gaps)
		}
	})
}

func TestReloadsKeepTheSession(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#")
		b.change = func(s *setup) { s.Downlinks = nil }
		b.boot()
		local, operator := b.client("#"), c.client("")
		reload := b.reload
		time.Sleep(settleTime)
		reload(false, downlink.Settings{"d": b.sub})
		b.awaitState(downlink.Online)
		operator.publish(2, "cmd/a", "1")
		reload(true, downlink.Settings{"d": b.sub})
		operator.publish(2, "cmd/a", "2")
		local.want("cmd/a 1", "cmd/a 2")

		reload(true, nil) // as if it were rolled back
		operator.publish(2, "cmd/a", "3")
		local.want()
		reload(false, downlink.Settings{"d": b.sub, "e": {Upstream: "core", From: "other/#", To: "others"}})
		time.Sleep(settleTime)
		operator.publish(1, "other/a", "4")
		local.want("cmd/a 3", "other/a 4")

		reload(false, downlink.Settings{"d": b.sub})
		time.Sleep(settleTime)
		operator.publish(1, "other/a", "5")
		operator.publish(1, "cmd/a", "6")
		local.want("cmd/a 6")
		b.wantNoReport()

		reload(false, nil)
		time.Sleep(2 * time.Minute)
		operator.publish(1, "cmd/a", "ends the session")
		time.Sleep(settleTime)
		b.client("").publish(1, "level", "needs a connection")
		time.Sleep(settleTime)
		reload(false, downlink.Settings{"d": b.sub})
		local.want("level needs a connection")
		if b.problem("downlink-gap") == "" {
			t.Error("the end of the session is not reported")
		}
	})
}

func TestSlowSubscriberGetsALongQueueWithItsQoSThroughARename(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		b := c.newBridge(1, "cmd/#")
		b.change = func(s *setup) { s.MQTT.MaxQueued = 16 << 10 }
		slow, stalled, bodies := b.start().client("cmd/#"), b.client("cmd/#"), numbered("c", 100)
		slow.delay.Store(int64(100 * time.Millisecond))
		stalled.delay.Store(int64(time.Minute))
		c.client("").publish(2, "cmd/a", bodies...)
		time.Sleep(time.Second)
		b.sub.To = "renamed"
		b.reload(false, downlink.Settings{"e": b.sub})
		stalled.delay.Store(0)
		lacking := func(u spool.Unread) bool { return u.From < b.spool.Queue(u.Topic, u.Queue).Max() }
		if !slices.ContainsFunc(b.sidecar.waiting.Unread(), lacking) {
			t.Error("the spool need not keep what the subscriber lacks")
		}
		time.Sleep(2 * time.Minute)
		var got []string
		for _, p := range slow.take() {
			if p.QoS == 2 {
				got = append(got, string(p.Payload))
			}
		}
		if !slices.Equal(got, bodies) || len(stalled.take()) == len(bodies) {
			t.Errorf("got %q, or the stalled subscriber has held up all messages", got)
		}
	})
}

func TestClonesReportThatTheyShareASession(t *testing.T) {
	fixture.Slow(t)
	withCloud(t, func(t *testing.T, c *cloud) {
		original, clone := c.newBridge(1, "cmd/#").start(), c.newBridge(2, "cmd/#")
		clone.name = original.name
		clone.boot()
		time.Sleep(settleTime)
		if got := original.problem("mqtt-session-shared"); !strings.Contains(got, "sluice-site1-core") {
			t.Errorf("got the problem %q", got)
		}
		clone.stop()
		time.Sleep(3 * time.Minute)
		if got := original.problem("mqtt-session-shared"); got != "" {
			t.Errorf("the problem stays: %s", got)
		}
	})
}
