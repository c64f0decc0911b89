package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

func registeredAt(names string, term int64) pairOptions {
	return func(o *Options, _ *spool.Options) { o.NameServers, o.Replication.StateVersion = []string{names}, term }
}

// awaitRoute waits until topic t has a route with these addresses.
func (p *peer) awaitRoute(want map[int64]string) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint("the route has ", want), func() bool { return maps.Equal(p.routeAddresses(), want) })
}

func (p *peer) routeAddresses() map[int64]string {
	p.t.Helper()
	response := p.call(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "t"}, nil)
	if response.Err() != nil {
		return nil
	}
	var route protocol.TopicRouteData
	p.unmarshal(response, &route)
	return route.BrokerDatas[0].BrokerAddrs
}

func TestNameServerTellsASlaveItsMasterAndIgnoresADeposedOne(t *testing.T) {
	fixture.Slow(t)
	names := connect(t, startNameServer(t))
	var learned atomic.Value
	slave := startSlave(t, t.TempDir(), registeredAt(names.addr, 0), func(o *Options, _ *spool.Options) {
		o.registerInterval = time.Hour
		o.Replication.Status = func() ReplicaStatus { return ReplicaStatus{} }
		o.Replication.OnMaster = func(broker, ha string) { learned.Store(broker + " " + ha) }
	})
	old := startMaster(t, t.TempDir(), slave, registeredAt(names.addr, 0))
	old.createTopic("t", 1)
	names.awaitRoute(map[int64]string{0: old.addr, 1: slave.addr})
	eventually(t, "the slave learns its master", func() bool { return learned.Load() == old.addr+" 127.0.0.1:10912" })

	successor := startMaster(t, t.TempDir(), nil, registeredAt(names.addr, 1))
	successor.createTopic("t", 1)
	want := map[int64]string{0: successor.addr, 1: slave.addr}
	names.awaitRoute(want)
	eventually(t, "the slave learns the new master", func() bool { return learned.Load() == successor.addr+" 127.0.0.1:10912" })
	noError(t, old.broker.registrar.NewSession(names.addr).Update(t.Context()))
	old.stop()
	if got := names.routeAddresses(); !maps.Equal(got, want) {
		t.Errorf("after the deposed master has registered and left: %v", got)
	}
}

func TestSlaveAloneGivesANewNameServerItsTopics(t *testing.T) {
	m, slave := startReadPair(t)
	m.stop()
	slave.stop()
	names := connect(t, startNameServer(t))
	names.awaitRoute(map[int64]string{1: startSlave(t, slave.dir, registeredAt(names.addr, 0)).addr})
}

// A recorder notes the queue offsets that consumers get.
type recorder struct {
	mu      sync.Mutex
	offsets []int64
}

func (r *recorder) seen() []int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.offsets)
}

// await waits for count messages, which must be the first of the queue, each once.
func (r *recorder) await(t *testing.T, count int) {
	t.Helper()
	eventually(t, fmt.Sprint(count, " messages are consumed"), func() bool { return len(r.seen()) >= count })
	for i, offset := range r.seen() {
		if offset != int64(i) {
			t.Fatalf("consumed offsets %v", r.seen())
		}
	}
}

func newSDK(t *testing.T, names string, routeInterval time.Duration) *client.Client {
	t.Helper()
	c, err := client.New(client.Options{NameServers: []string{names}, RouteInterval: routeInterval, CallTimeout: time.Minute})
	noError(t, err)
	background(t, "client", c.Run)
	return c
}

func (r *recorder) consume(t *testing.T, c *client.Client) *client.Consumer {
	t.Helper()
	o := client.ConsumerOptions{
		Group: "g", Subscriptions: []client.Subscription{{Topic: "t"}}, FromWhere: client.FromFirst, Concurrency: 1, CommitInterval: 10 * time.Millisecond,
	}
	consumer, err := c.Consume(t.Context(), o, func(_ context.Context, m *client.Message) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.offsets = append(r.offsets, m.QueueOffset)
		return nil
	})
	noError(t, err)
	t.Cleanup(func() { _ = consumer.Close() }) // its brokers may have stopped
	return consumer
}

func TestSDKConsumerStartsOnASlaveAndIsNotRewoundByTheMaster(t *testing.T) {
	names := connect(t, startNameServer(t))
	m, slave := startReadPair(t, registeredAt(names.addr, 0))
	m.stop()
	names.awaitRoute(map[int64]string{1: slave.addr})
	got := recorder{offsets: []int64{0, 1, 2}}
	consumer := got.consume(t, newSDK(t, names.addr, time.Hour))
	got.await(t, 10)
	noError(t, consumer.Close())

	m = startMaster(t, m.dir, slave, registeredAt(names.addr, 0))
	noError(t, m.broker.MergeCommits(slave.standby.Commits()))
	names.awaitRoute(map[int64]string{0: m.addr, 1: slave.addr})
	got.consume(t, newSDK(t, names.addr, time.Hour))
	m.sendSome("t", 0, 2)
	got.await(t, 12)
}

func TestSDKConsumerIsNotRewoundByASlaveThatIsBehind(t *testing.T) {
	fixture.Slow(t)
	names := connect(t, startNameServer(t))
	m, slave := startReadPair(t, registeredAt(names.addr, 0))
	names.awaitRoute(map[int64]string{0: m.addr, 1: slave.addr})
	got := recorder{offsets: []int64{0, 1, 2}}
	got.consume(t, newSDK(t, names.addr, time.Hour))
	m.setLink(linkAlone)
	m.sendSome("t", 0, 5)
	got.await(t, 15)
	m.stop()
	eventually(t, "the consumer waits at the slave", func() bool {
		return slave.standby.Totals().EmptyPulls > 0
	})

	m = startMaster(t, m.dir, slave, registeredAt(names.addr, 0))
	m.sendSome("t", 0, 2)
	got.await(t, 17)
}

func TestProducersAndForwardingFindThePromotedMaster(t *testing.T) {
	names := connect(t, startNameServer(t))
	m, slave := startPair(t, registeredAt(names.addr, 0))
	m.createTopic("t", 1)
	names.awaitRoute(map[int64]string{0: m.addr, 1: slave.addr})

	// Neither refreshes its routes by time.
	producer, err := client.NewProducer(newSDK(t, names.addr, time.Hour), client.ProducerOptions{Group: "p", Timeout: time.Minute})
	noError(t, err)
	forwarder, err := rocketmq.New(rocketmq.Options{NameServers: []string{names.addr}, RouteInterval: time.Hour, Timeout: time.Minute})
	noError(t, err)
	background(t, "forwarder", forwarder.Run)
	backlog := make([]message.Message, 3)
	for i := range backlog {
		backlog[i] = message.Message{Topic: "t", QueueOffset: int64(i), Body: []byte("forwarded " + strconv.Itoa(i))}
	}
	forward := func(from, to int) bool {
		n, _ := forwardtest.Send(t.Context(), forwarder, forward.Batch{Source: forward.Source{Topic: "t"}, Messages: backlog[from:to]})
		return n == to-from
	}
	produce := func(body string) bool {
		_, err := producer.Send(t.Context(), &message.Message{Topic: "t", Body: []byte(body)})
		return err == nil
	}
	eventually(t, "the master has a batch", func() bool { return forward(0, 1) })
	eventually(t, "the master has a send", func() bool { return produce("before") })

	m.setLink(linkStalled)
	end, forwarded := m.spool.End(), make(chan bool, 1)
	go func() { forwarded <- forward(1, 2) }()
	eventually(t, "the batch is appended", func() bool { return m.spool.End() > end })
	m.stop()
	names.awaitRoute(map[int64]string{1: slave.addr})
	if <-forwarded || forward(1, 3) || produce("lost") {
		t.Fatal("a message is acknowledged that the slave lacks")
	}
	slave.stop()
	promoted := startMaster(t, slave.dir, nil, registeredAt(names.addr, 1))
	eventually(t, "the new master has the backlog", func() bool { return forward(1, 3) })
	eventually(t, "the new master has a send", func() bool { return produce("after") })
	wantBodies(t, "on the new master", promoted.pullAll("t", 0, 0), []string{"after", "before", "forwarded 0", "forwarded 1", "forwarded 2"})
	if ranges := forwarder.Stats().Ranges; len(ranges) > 0 {
		t.Errorf("reported %+v", ranges)
	}
}
