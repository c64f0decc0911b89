package sidecar

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream/forward"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// A commandQueue is a broker's queue whose messages and group offset a test can roll back.
type commandQueue struct {
	*cluster
	commander
	queue protocol.MessageQueue
}

func newCommandQueue(t *testing.T) *commandQueue {
	q := &commandQueue{cluster: startCluster(t)}
	q.queue = sure(newProducer(t, q.namesrv).Route(deadline(t), "commands")).Write[0]
	q.sub = downlink.Subscription{Upstream: "core", From: "commands", Group: "edge"}
	q.sender = func() forward.Sender {
		return sure(rocketmq.New(rocketmq.Options{NameServers: []string{q.namesrv}, Network: network}))
	}
	return q
}

func (q *commandQueue) send(bodies ...string) {
	time.Sleep(time.Second) // store times differ from those of earlier calls
	p := newProducer(q.t, q.namesrv)
	for _, body := range bodies {
		sure(p.SendTo(deadline(q.t), q.queue, message.Message{Topic: "commands", Body: []byte(body)}))
	}
}

// commit stores any offset, also one after the end of the queue, as Apache's broker does.
func (q *commandQueue) commit(offset int64) {
	c := newClient(q.t, q.namesrv)
	sure(c.Pull(deadline(q.t), client.PullRequest{Queue: q.queue, Group: "edge"})) // creates the group
	if err := q.broker.Offsets().Commit(offsets.Committer{}, "commands", "edge", q.queue.QueueID, offset); err != nil {
		q.t.Fatal(err)
	}
}

func (q *commandQueue) backup() string {
	q.stop()
	defer q.start()
	dir := q.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(q.dir)); err != nil {
		q.t.Fatal(err)
	}
	return dir
}

func TestDownlinkResumesAfterItsLastMessageWhenTheBrokerLosesData(t *testing.T) {
	fixture.Slow(t)
	t.Run("Sluice", func(t *testing.T) { testBrokerLosesData(t, nil) })
	t.Run("Apache", func(t *testing.T) { testBrokerLosesData(t, likeApache{}) })
}

func testBrokerLosesData(t *testing.T, guard remoting.Guard) {
	for name, c := range map[string]struct {
		kept, added int   // of 60 messages that came down; stored after the loss
		committed   int64 // the group's offset after the loss
	}{
		"offset beyond the end":      {kept: 60, committed: 61},
		"offset lost":                {kept: 60, added: 3},
		"tail lost":                  {kept: 50, committed: 60},
		"tail lost, partly refilled": {kept: 50, added: 5, committed: 60},
		"tail lost, offsets reused":  {kept: 50, added: 20, committed: 60},
		"nearly everything lost":     {kept: 1, added: 45, committed: 60},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q, dir, old, added := newCommandQueue(t), t.TempDir(), numbered("old", 60), numbered("new", c.added)
				q.guardWith(guard)
				q.send(old[:c.kept]...)
				backup := q.backup()
				q.send(old[c.kept:]...)
				s := q.startEdge(t, dir)
				s.wantCommands(old...)
				s.stop()

				q.stop()
				q.dir = backup
				q.start()
				q.send(added...)
				q.commit(c.committed)
				s = q.startEdge(t, dir)
				await(t, "the downlink", func() bool { return s.downlink().State == downlink.Online })
				q.send("last")
				s.wantCommands(slices.Concat(old, added, []string{"last"})...)
				if c.kept < len(old) {
					s.wantGap("the upstream has lost")
				} else {
					s.wantGap("")
				}
			})
		})
	}
}

func TestDownlinkWithoutAPositionRepeatsOneBatchAtMost(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, dir, bodies := newCommandQueue(t), t.TempDir(), numbered("c", 50)
		q.send(bodies...)
		s := q.startEdge(t, dir)
		s.wantCommands(bodies...)
		s.stop()
		q.commit(51)
		q.startEdge(t, t.TempDir()).wantCommands(bodies[50-32:]...)
	})
}

// restrictedHub returns a JetStream server's stream S, read by a user who may not publish to the denied subjects.
func restrictedHub(t *testing.T, options server.Options, stream jetstream.StreamConfig, denied ...string) commander {
	options.JetStream, options.NoAuthUser = true, "admin"
	options.Users = []*server.User{
		{Username: "admin", Password: "a"},
		{Username: "edge", Password: "e", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: denied}}},
	}
	hub := natstest.Start(t, network, &options)
	js := sure(jetstream.New(hub.Connect()))
	stream.Name, stream.Subjects = "S", []string{"sluice.>"}
	sure(js.CreateStream(deadline(t), stream))
	return commander{
		server: hub, reconnect: func() { js = sure(jetstream.New(hub.Connect())) },
		js: js, sub: downlink.Subscription{Upstream: "core", Stream: "S", From: "sluice.commands", To: "commands", Group: "edge"},
		sender: func() forward.Sender {
			return sure(natsdriver.New(natsdriver.Options{URL: hub.URL(), Network: network, User: "edge", Password: "e"}))
		},
		publish: func(body, _ string) {
			time.Sleep(time.Millisecond) // a real server never stores two messages in one nanosecond
			sure(js.Publish(deadline(t), "sluice.commands", []byte(body)))
		},
	}
}

func (c commander) publishAll(bodies []string) []string {
	for _, body := range bodies {
		c.publish(body, "")
	}
	return bodies
}

var consumerWrites = []string{"$JS.API.CONSUMER.CREATE.>", "$JS.API.CONSUMER.DURABLE.>", "$JS.API.STREAM.>", "sluice.>"}

func TestDownlinkCreatesItsConsumerWithinLimits(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		server server.JSLimitOpts
		stream jetstream.StreamConsumerLimits
	}{
		"stream": {stream: jetstream.StreamConsumerLimits{MaxAckPending: 10}},
		"server": {server: server.JSLimitOpts{MaxAckPending: 5, MaxRequestBatch: 3}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				hub := restrictedHub(t, server.Options{JetStreamLimits: c.server}, jetstream.StreamConfig{ConsumerLimits: c.stream})
				bodies := hub.publishAll(numbered("c", 40))
				hub.startEdge(t, t.TempDir()).wantCommands(bodies...)
			})
		})
	}
}

func TestDownlinkUsesAConsumerThatItMayNotUpdate(t *testing.T) {
	fixture.Slow(t)
	for name, config := range map[string]jetstream.ConsumerConfig{
		"defaults":        {},
		"max_ack_pending": {MaxAckPending: 3},
		"unlimited":       {MaxAckPending: -1},
		"max_batch":       {MaxRequestBatch: 2},
		"max_expires":     {MaxRequestExpires: time.Millisecond},
		"max_bytes":       {MaxRequestMaxBytes: 1},
		"max_deliver":     {MaxDeliver: 2},
		"ack all":         {AckPolicy: jetstream.AckAllPolicy},
		"two filters":     {FilterSubjects: []string{"sluice.other", "sluice.commands"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				hub := restrictedHub(t, server.Options{}, jetstream.StreamConfig{}, consumerWrites...)
				config.Durable, config.AckWait = "edge", 2*time.Second
				durable := sure(hub.js.CreateConsumer(deadline(t), "S", config))
				bodies := hub.publishAll(numbered("c", 80))
				sure(hub.js.Publish(deadline(t), "sluice.other", []byte("not subscribed")))
				sure(hub.js.Conn().Request("$JS.API.CONSUMER.MSG.NEXT.S.edge", nil, time.Second)) // delivered and lost
				s := hub.startEdge(t, t.TempDir())
				s.wantCommands(bodies...)
				time.Sleep(time.Minute)
				hub.publish("last", "")
				s.wantCommands(append(bodies, "last")...)
				await(t, "the acknowledgements", func() bool { return sure(durable.Info(deadline(t))).AckFloor.Stream == 82 })
				if d := s.downlink(); d.State != downlink.Online || d.Missed != 0 {
					t.Errorf("%+v", d)
				}
			})
		})
	}
}

func TestDownlinkSaysWhyItCannotUseAConsumer(t *testing.T) {
	fixture.Slow(t)
	for reason, config := range map[string]jetstream.ConsumerConfig{
		"Permissions Violation": {Durable: "other"},
		"ack policy":            {Durable: "edge", AckPolicy: jetstream.AckNonePolicy},
		"headers only":          {Durable: "edge", HeadersOnly: true},
		"max_deliver":           {Durable: "edge", MaxDeliver: 1},
		"excludes":              {Durable: "edge", FilterSubject: "sluice.other"},
	} {
		t.Run(reason, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				hub := restrictedHub(t, server.Options{}, jetstream.StreamConfig{}, consumerWrites...)
				sure(hub.js.CreateConsumer(deadline(t), "S", config))
				s := hub.startEdge(t, t.TempDir())
				time.Sleep(time.Second)
				if d := s.downlink(); d.State != downlink.Offline || !strings.Contains(d.LastError, reason) {
					t.Errorf("%+v", d)
				}
			})
		})
	}
}

func TestRecreatedConsumerStartsAfterTheLastMessage(t *testing.T) {
	fixture.Slow(t)
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.WorkQueuePolicy} {
		t.Run(retention.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				hub, dir := restrictedHub(t, server.Options{}, jetstream.StreamConfig{Retention: retention}), t.TempDir()
				old := hub.publishAll(numbered("old", 5))
				s := hub.startEdge(t, dir)
				s.wantCommands(old...)
				s.stop()
				if err := hub.js.DeleteConsumer(deadline(t), "S", "edge"); err != nil {
					t.Fatal(err)
				}
				added := hub.publishAll(numbered("new", 3))
				hub.startEdge(t, dir).wantCommands(slices.Concat(old, added)...)
			})
		})
	}
}

func TestDownlinkDecompressesBodies(t *testing.T) {
	fixture.Slow(t)
	kinds := map[string]message.SysFlag{"zlib": message.CompressionZlib, "lz4": message.CompressionLZ4, "zstd": message.CompressionZstd}
	bubble(t, func(t *testing.T) {
		hub, q := natsCommander(t), newCommandQueue(t)
		hub.publish("plain", "")
		q.send("plain")
		want, producer := []string{"plain"}, newProducer(t, q.namesrv)
		for name, kind := range kinds {
			want = append(want, fmt.Sprint(name, strings.Repeat(" text", 50)))
			body := sure(message.Compress(kind, []byte(want[len(want)-1])))
			sure(hub.js.PublishMsg(deadline(t), &nats.Msg{Subject: "sluice.commands", Data: body, Header: nats.Header{natsdriver.HeaderEncoding: {name}}}))
			sure(producer.SendTo(deadline(t), q.queue, message.Message{Topic: "commands", Body: body, SysFlag: message.Compressed | kind}))
		}
		hub.startEdge(t, t.TempDir()).wantCommands(want...)
		q.startEdge(t, t.TempDir()).wantCommands(want...)
	})
}

func TestDeniedPublishDoesNotDisturbADownlinkOnTheSameConnection(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub := restrictedHub(t, server.Options{}, jetstream.StreamConfig{}, "sluice.readings")
		s := hub.startEdge(t, t.TempDir())
		hub.publish("first", "")
		s.wantCommands("first")
		online := s.downlink().Since
		s.must("readings", "denied")
		time.Sleep(time.Second)
		hub.publish("second", "")
		if s.wantCommands("first", "second"); !s.downlink().Since.Equal(online) {
			t.Errorf("%+v", s.downlink())
		}
	})
}
