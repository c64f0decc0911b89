package scale

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	dripPace = 100 * time.Millisecond
	dripSize = 200

	// One page of the log for each flush, and 0.8 for everything else.
	maxPagesPerMessage = 1.8
	// One sync of the log for each message, and one of the cursors each second.
	maxSyncsPerMessage = 1.2
	// With a flush window, the cursors of a route to a core are saved every half minute.
	maxSyncsWithAWindow = 1.04
)

// A sidecar that forwards ten small messages a second writes little more to its spool than the
// page that each flush needs. The test covers two minutes of virtual time, checkpoints included.
func TestSlowRatesSpareFlash(t *testing.T) {
	for _, topics := range []int{1, 50} {
		t.Run(fmt.Sprintf("%d topics", topics), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) { testSlowRate(t, slowRate{topics: topics, duration: 2 * time.Minute}) })
		})
	}
}

// Messages that a crash returns to the backlog would count against a stream's limit, so its cursors are saved each second.
func TestAFlushWindowSparesTheCursorsOfUnlimitedStreams(t *testing.T) {
	for name, policy := range map[string]streams.Policy{
		"unlimited": {}, "ttl": {TTL: time.Hour}, "max_age": {MaxAge: time.Hour}, "max_bytes": {MaxBytes: 1 << 20},
		"max_messages": {MaxMessages: 100}, "drop-oldest": {WhenFull: streams.DropOldest}, "latest-wins": {Order: streams.LatestWins},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				policy.Name = streams.DefaultStream
				syncs := testSlowRate(t, slowRate{topics: 1, duration: 40 * time.Second, flushWindow: time.Microsecond, policies: []streams.Policy{policy}})
				if spared := syncs < maxSyncsWithAWindow; spared != (name == "unlimited") {
					t.Errorf("%.2f syncs per message", syncs)
				}
			})
		})
	}
}

// A slowRate is a sidecar's settings, and how long it gets messages.
type slowRate struct {
	topics                int
	duration, flushWindow time.Duration
	policies              []streams.Policy
}

// testSlowRate returns the syncs per message.
func testSlowRate(t *testing.T, r slowRate) float64 {
	const queues = 4
	topics, messages := r.topics, int(r.duration/dripPace)
	network := memnet.New()
	nameServer, upstreamStore := startUpstream(t, network)
	addr, writes := startSidecar(t, network, nameServer, r)
	client := remoting.NewClient(remoting.ClientOptions{Network: network})
	runUntilCleanup(t, client.Run)
	sent := 0
	send := func(count int) {
		for range count {
			response, err := client.Call(t.Context(), addr, protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
				ProducerGroup: []byte("scale"), Topic: fmt.Appendf(nil, "drip-%02d", sent%topics), QueueID: int32(sent / topics % queues),
				DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: queues,
			}, make([]byte, dripSize)))
			must(t, err)
			must(t, response.Err())
			sent++
			time.Sleep(dripPace)
		}
		synctest.Wait()
	}
	send(topics * queues) // creates the topics, queues and cursors
	writes.reset()
	send(messages)

	total := writes.total()
	pages, syncs := float64(total.pages)/float64(messages), float64(total.syncs)/float64(messages)
	t.Logf("%.2f pages and %.2f syncs per message: %s", pages, syncs, writes.perMessage(int64(messages)))
	if pages < 1 || pages > maxPagesPerMessage || syncs < 1 || syncs > maxSyncsPerMessage {
		t.Errorf("want 1 to %g pages and 1 to %g syncs per message", maxPagesPerMessage, maxSyncsPerMessage)
	}
	forwarded := 0
	for q := range upstreamStore.Queues() {
		if strings.HasPrefix(q.Topic(), "drip-") {
			forwarded += int(q.Max())
		}
	}
	if forwarded != sent {
		t.Errorf("%d of %d messages were forwarded", forwarded, sent)
	}
	return syncs
}

// startUpstream runs a name server and a broker, and returns the former's address and the latter's store.
func startUpstream(t *testing.T, network *memnet.Network) (nameServer string, store *spool.Spool) {
	t.Helper()
	names, err := namesrv.New(namesrv.Options{Listen: "127.0.0.1:0", Server: remoting.ServerOptions{Network: network}})
	must(t, err)
	runUntilCleanup(t, names.Run)
	nameServer, dir := names.Addr().String(), t.TempDir()
	store, _ = startSpool(t, spool.Options{Dir: dir, Flush: spool.FlushAsync, PackQueues: true})
	b, err := broker.New(broker.Options{
		Dir: dir, Listen: "127.0.0.1:0", Network: network, NameServers: []string{nameServer}, AutoCreateTopics: true,
	}, store)
	must(t, err)
	runUntilCleanup(t, b.Run)
	return nameServer, store
}

// startSidecar runs a sidecar that forwards every topic, and returns its RocketMQ address.
func startSidecar(t *testing.T, network *memnet.Network, nameServer string, r slowRate) (addr string, writes *writeCounter) {
	t.Helper()
	dir := t.TempDir()
	store, writes := startSpool(t, spool.Options{
		Dir: dir, KeepUnread: true, PackQueues: true, FlushWindow: r.flushWindow, Index: index.Geometry{Slots: 1 << 16, Entries: 1 << 18},
	})
	sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{nameServer}, Network: network})
	must(t, err)
	s, err := sidecar.New(sidecar.Options{
		Dir: dir, EdgeID: "edge", Sockets: sockets.SetOn(network), RocketMQ: sidecar.RocketMQDoor{Listen: "127.0.0.1:0"},
		Streams: streams.Settings{Policies: r.policies},
		Lanes:   []lanerule.Rule{{Topics: []string{"*"}, Upstream: "up"}},
		Upstreams: map[string]lanes.Upstream{"up": {
			Name: "up", Sender: sender, Limit: spool.Limit{Messages: 100, Bytes: 1 << 20},
			Backoff: forward.Backoff{Min: dripPace, Max: time.Second},
		}},
	}, store)
	must(t, err)
	runUntilCleanup(t, s.Run)
	return s.RocketMQAddr().String(), writes
}

// startSpool runs a spool whose writes are counted.
func startSpool(t *testing.T, o spool.Options) (*spool.Spool, *writeCounter) {
	t.Helper()
	disk, err := faultfs.New(o.Dir)
	must(t, err)
	writes := newWriteCounter(o.Dir)
	disk.SetHook(writes.observe)
	disk.SetFree(500e9)
	o.FS, o.SegmentBytes = disk, 64<<20
	store, err := spool.Open(o)
	must(t, err)
	runUntilCleanup(t, store.Run)
	return store, writes
}

// runUntilCleanup starts a component and waits until it is idle. Components stop in reverse order.
func runUntilCleanup(t *testing.T, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
