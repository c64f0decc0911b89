package sidecar

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// A commander is a real upstream that has commands for an edge. Its topic or stream is made by the first.
type commander struct {
	sub          downlink.Subscription
	sender       func() forward.Sender
	publish      func(body, ttl string)
	acknowledged func() int64 // of those published
	held         func() int

	js jetstream.JetStream // of NATS only

	// Of a restrictedHub only:
	server    *natstest.Server
	reconnect func() // lets publish work after a restart
}

func sure[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func rocketCommander(t *testing.T) commander { return commanderAt(t, startCluster(t)) }

func commanderAt(t *testing.T, c *cluster) commander {
	p, reader := newProducer(t, c.namesrv), newClient(t, c.namesrv)
	queue := sure(p.Route(deadline(t), "commands")).Write[0]
	return commander{
		sub: downlink.Subscription{Upstream: "core", From: "commands", Group: "edge"},
		sender: func() forward.Sender {
			return sure(rocketmq.New(rocketmq.Options{NameServers: []string{c.namesrv}, Network: network}))
		},
		publish: func(body, ttl string) {
			sure(p.SendTo(deadline(t), queue, message.Message{Topic: "commands", Body: []byte(body), Properties: message.AppendProperty(nil, downlink.PropertyTTL, ttl)}))
		},
		acknowledged: func() int64 { n, _, _ := reader.CommittedOffset(deadline(t), "edge", queue); return n },
		held:         func() int { return len(slices.Concat(slices.Collect(maps.Values(c.read("commands")))...)) },
	}
}

func natsCommander(t *testing.T) commander {
	j := startJetStream(t)
	js := sure(jetstream.New(j.Connect()))
	stream := sync.OnceValue(func() jetstream.Stream {
		return sure(js.CreateStream(deadline(t), jetstream.StreamConfig{Name: "S", Subjects: []string{"sluice.>"}}))
	})
	return commander{
		js: js, sub: downlink.Subscription{Upstream: "core", Stream: "S", From: "sluice.commands", To: "commands", Group: "edge"},
		sender: func() forward.Sender {
			return sure(natsdriver.New(natsdriver.Options{URL: j.URL(), Network: network}))
		},
		publish: func(body, ttl string) {
			stream()
			sure(js.PublishMsg(deadline(t), &nats.Msg{Subject: "sluice.commands", Data: []byte(body), Header: nats.Header{downlink.PropertyTTL: {ttl}}}))
		},
		acknowledged: func() int64 { return int64(sure(stream().Consumer(deadline(t), "edge")).CachedInfo().AckFloor.Stream) },
		held:         func() int { return int(sure(stream().Info(deadline(t))).State.Msgs) },
	}
}

func withCommanders(t *testing.T, test func(*testing.T, commander)) {
	t.Run("rocketmq", func(t *testing.T) { bubble(t, func(t *testing.T) { test(t, rocketCommander(t)) }) })
	t.Run("nats", func(t *testing.T) { bubble(t, func(t *testing.T) { test(t, natsCommander(t)) }) })
}

func (c commander) startEdge(t *testing.T, dir string) *instance {
	return start(t, dir, map[string]forward.Sender{"core": c.sender()}, func(o *setup) {
		o.MaxMessage, o.Downlinks = 1000, downlink.Settings{"d": c.sub}
	})
}

func (i *instance) downlink() downlink.Status { return i.sidecar.Status().Downlinks[0] }

// wantCommands waits for the messages that have come down.
func (i *instance) wantCommands(want ...string) {
	i.t.Helper()
	var got []string
	await(i.t, "the commands", func() bool {
		got = nil
		queues := map[int32]bool{}
		err := i.spool.EachRecord(0, func(v *message.View) bool {
			if from, _ := message.Property(v.Properties(), origin.PropertyFrom); string(from) == "core" && string(v.Topic()) == "commands" {
				got, queues[v.QueueID()] = append(got, string(v.Body())), true
			}
			return true
		})
		if err != nil || len(queues) > 1 {
			i.t.Fatalf("the commands are in the queues %v: %v", queues, err)
		}
		return len(got) >= len(want)
	})
	if !slices.Equal(got, want) {
		i.t.Fatalf("the local topic has %v, want %v", got, want)
	}
}

func TestDownlinkStartsOfflineKeepsOrderAndPassesBadAndExpiredMessages(t *testing.T) {
	fixture.Slow(t)
	withCommanders(t, func(t *testing.T, c commander) {
		dir, bodies := t.TempDir(), numbered("c", 50)
		s := c.startEdge(t, dir)
		await(t, "a reason", func() bool {
			d := s.downlink()
			return d.State == downlink.Offline && (strings.Contains(d.LastError, "no route") || strings.Contains(d.LastError, "not found"))
		})
		c.publish(bodies[0], "")
		s.wantCommands(bodies[0])
		await(t, "the acknowledgement", func() bool { return c.acknowledged() == 1 })
		s.stop()

		for i, body := range bodies[1:] {
			if c.publish(body, "1h"); i == 20 {
				c.publish(strings.Repeat("x", 1001), "")
				c.publish("late", "1ns")
			}
		}
		time.Sleep(time.Millisecond) // the TTL of "late" passes
		s = c.startEdge(t, dir)
		s.wantCommands(bodies...)
		await(t, "the counts", func() bool {
			d := s.downlink()
			return d.State == downlink.Online && d.Stored == 49 && d.Refused == 1 && d.Expired == 1 && d.Pending == 0 && c.acknowledged() == 52
		})
	})
}

func TestTopicThatGoesUpAndComesDownMakesNoLoop(t *testing.T) {
	fixture.Slow(t)
	withCommanders(t, func(t *testing.T, c commander) {
		c.publish("down", "")
		s := c.startEdge(t, t.TempDir())
		s.wantCommands("down")
		s.must("commands", "up")
		await(t, "both to be passed over", func() bool {
			return s.downlink().Looped == 1 && s.sidecar.Status().Upstreams[0].Filtered == 1
		})
		if s.wantCommands("down"); c.held() != 2 {
			t.Errorf("the upstream has %d messages, want 2", c.held())
		}
	})
}

func TestDownlinkAcknowledgesOnlyWhatIsFlushed(t *testing.T) {
	withCommanders(t, func(t *testing.T, c commander) {
		c.publish("one", "")
		var flushes atomic.Int64
		var stored atomic.Bool
		c.sub.Sender, c.sub.MinBackoff, c.sub.MaxBackoff = c.sender(), time.Millisecond, time.Millisecond
		set := sure(downlink.New(downlink.Options{
			Settings: downlink.Settings{"d": c.sub}, Edge: "e",
			Put: func(context.Context, string, []ingest.Message) error { stored.Store(true); return nil },
			Flush: func(context.Context) error {
				if !stored.Load() {
					return nil
				}
				flushes.Add(1)
				return errors.New("no disk")
			},
		}))
		stop := running(t, set.Run)
		await(t, "a flush", func() bool { return flushes.Load() > 0 })
		if stop(); c.acknowledged() != 0 {
			t.Error("acknowledged without a flush")
		}
	})
}

func TestDownlinkIsChangedByAReload(t *testing.T) {
	fixture.Slow(t)
	bubble(t, testDownlinkIsChangedByAReload)
}

func testDownlinkIsChangedByAReload(t *testing.T) {
	c := rocketCommander(t)
	c.publish("before", "")
	c.sub.To = "elsewhere"
	s := c.startEdge(t, t.TempDir())
	await(t, "the acknowledgement", func() bool { return c.acknowledged() == 1 })
	next := s.sidecar.Settings()
	next.Downlinks = downlink.Settings{"d": {Upstream: "nowhere", From: "commands"}}
	if _, err := s.sidecar.Check(next); err == nil {
		t.Error("a downlink without an upstream passes")
	}
	c.sub.To = ""
	next.Downlinks["d"] = c.sub
	s.sidecar.Apply(next)
	await(t, "the new downlink", func() bool { return s.downlink().State == downlink.Online })
	c.publish("after", "")
	s.wantCommands("after")
}

// brittle is a network whose newest connection a test can break.
type brittle struct {
	sockets.Network
	conn atomic.Pointer[net.Conn]
}

func (b *brittle) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := b.Network.Dial(ctx, address)
	b.conn.Store(&conn)
	return conn, err
}

func TestSubscriptionComesBackInOrderAfterEachLostConnection(t *testing.T) {
	fixture.Slow(t)
	bubble(t, testSubscriptionComesBackInOrderAfterEachLostConnection)
}

func testSubscriptionComesBackInOrderAfterEachLostConnection(t *testing.T) {
	c, bodies := natsCommander(t), numbered("c", 12)
	for _, body := range bodies {
		c.publish(body, "")
	}
	durable := sure(c.js.CreateConsumer(deadline(t), "S", jetstream.ConsumerConfig{Durable: "edge", AckWait: 200 * time.Millisecond}))
	sure(durable.Next()) // delivered, and lost on the way
	link := &brittle{Network: network}
	up := sure(natsdriver.New(natsdriver.Options{URL: c.js.Conn().ConnectedUrl(), Network: link}))
	flushes, flushed := 0, 0
	var got []string
	c.sub.Sender, c.sub.MinBackoff, c.sub.MaxBackoff = up, time.Millisecond, time.Millisecond
	stop := running(t, sure(downlink.New(downlink.Options{
		Settings: downlink.Settings{"d": c.sub}, Edge: "e",
		Put: func(_ context.Context, _ string, messages []ingest.Message) error {
			for _, m := range messages {
				got = append(got, string(m.Body))
			}
			return nil
		},
		Flush: func(context.Context) error {
			if len(got) > flushed && flushes < 2 { // stored, and the acknowledgements are lost
				flushes, flushed = flushes+1, len(got)
				_ = (*link.conn.Load()).Close()
			}
			return nil
		},
	})).Run)
	await(t, "all acknowledgements", func() bool { return c.acknowledged() == 12 })
	if stop(); !slices.Equal(got, bodies) {
		t.Errorf("stored %v", got)
	}
}

func TestOurBrokerTellsItsTimeToTheMillisecond(t *testing.T) {
	bubble(t, testOurBrokerTellsItsTimeToTheMillisecond)
}

func testOurBrokerTellsItsTimeToTheMillisecond(t *testing.T) {
	c := startCluster(t)
	reader := newClient(t, c.namesrv)
	queue := sure(reader.Route(deadline(t), message.TopicAutoCreate)).Read[0]
	time.Sleep(123 * time.Millisecond) // virtual time starts at a whole second
	before := time.Now().Truncate(time.Millisecond)
	if said := sure(reader.BrokerTime(deadline(t), queue)); said.Before(before) || said.After(time.Now()) {
		t.Errorf("it says %v, asked at %v", said, before)
	}
}
