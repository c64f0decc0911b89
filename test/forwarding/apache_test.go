package forwarding

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
)

// An apacheCluster has brokers that respond to plain sends as Apache RocketMQ's do. test/interop runs
// the real ones.
type apacheCluster struct {
	*nameServer
	servers [brokersPerCluster]*apacheBroker
}

func startApache(t *testing.T, network *memnet.Network, name, host string) cluster {
	c := &apacheCluster{nameServer: startNameServer(t, network, name, host)}
	for i := range c.servers {
		b := &apacheBroker{t: t, network: network, name: c.brokerName(i), address: "127.0.0.1:0", queues: apacheQueues{}}
		b.start()
		t.Cleanup(func() { b.stop() })
		c.servers[i], c.brokers[i] = b, b.address
	}
	return c
}

func (c *apacheCluster) stored() (records []record) {
	for _, b := range c.servers {
		for _, queue := range b.snapshot() {
			for _, r := range queue {
				records = append(records, r.record)
			}
		}
	}
	return records
}

// crashDuring loses the messages at the end of each queue that the broker had reported as not flushed.
func (c *apacheCluster) crashDuring(rng *rand.Rand, work func(), downtime time.Duration) {
	b := pick(rng, c.servers[:]...)
	work()
	b.stop()
	for id, queue := range b.queues {
		for len(queue) > 0 && !queue[len(queue)-1].flushed {
			queue = queue[:len(queue)-1]
		}
		b.queues[id] = queue
	}
	time.Sleep(downtime)
	b.start()
}

func (c *apacheCluster) backUp(rng *rand.Rand) func() {
	b := pick(rng, c.servers[:]...)
	backup := b.snapshot()
	return func() {
		b.stop()
		b.queues = backup
		b.start()
	}
}

func (c *apacheCluster) degrade(rng *rand.Rand) func() {
	b := pick(rng, c.servers[:]...)
	code := pick(rng, protocol.SystemError, protocol.SystemBusy, protocol.ServiceNotAvailable,
		protocol.FlushDiskTimeout, protocol.SlaveNotAvailable, protocol.FlushSlaveTimeout)
	c.t.Logf("\t%s responds to sends with code %d", b.name, code)
	b.respondWith(code)
	return func() { b.respondWith(protocol.Success) }
}

type apacheQueueID struct {
	topic string
	queue int32
}

type apacheRecord struct {
	record
	flushed bool
}

type apacheQueues map[apacheQueueID][]apacheRecord

type apacheBroker struct {
	t             *testing.T
	network       *memnet.Network
	name, address string
	stop          func()

	mu       sync.Mutex
	sendCode protocol.ResponseCode
	queues   apacheQueues
}

func (b *apacheBroker) start() {
	listener, err := b.network.Listen(b.address)
	must(b.t, err)
	b.address = listener.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { sockets.Serve(ctx, listener, func(conn net.Conn) { b.serve(ctx, conn) }) })
	b.stop = func() {
		cancel()
		running.Wait()
	}
}

// serve handles the requests of a connection concurrently, as Apache's thread pool does, so one can
// overtake another.
func (b *apacheBroker) serve(ctx context.Context, conn net.Conn) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for in := bufio.NewReader(conn); ; {
		frame, _, err := readRocketMQFrame(in)
		if err != nil {
			return
		}
		var req protocol.Command
		if err := req.Decode(frame[4:]); err != nil {
			b.t.Errorf("%s cannot decode a request: %v", b.name, err)
			return
		}
		handlers.Go(func() {
			time.Sleep(time.Duration(2-req.Opaque%3) * time.Millisecond)
			resp := b.handle(&req)
			resp.Opaque, resp.Language, resp.Coding = req.Opaque, protocol.LanguageJava, req.Coding
			if !req.IsOneWay() {
				_, _ = conn.Write(resp.AppendTo(nil)) // the sidecar may have given up
			}
		})
	}
}

func (b *apacheBroker) handle(req *protocol.Command) *protocol.Command {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch req.RequestCode() {
	case protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage:
		return b.sendLocked(req)
	case protocol.GetMaxOffset:
		var h protocol.GetMaxOffsetRequest
		if err := req.DecodeHeader(&h); err != nil {
			return b.malformed(err)
		}
		return protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{Offset: int64(len(b.queues[apacheQueueID{h.Topic, h.QueueID}]))}, nil)
	case protocol.SearchOffsetByTimestamp:
		var h protocol.SearchOffsetRequest
		if err := req.DecodeHeader(&h); err != nil {
			return b.malformed(err)
		}
		queue := b.queues[apacheQueueID{h.Topic, h.QueueID}]
		offset := sort.Search(len(queue), func(i int) bool { return queue[i].stored.UnixMilli() >= h.Timestamp })
		return protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{Offset: int64(offset)}, nil)
	case protocol.Heartbeat, protocol.UnregisterClient:
		return protocol.NewResponse(protocol.Success, "", nil, nil)
	}
	return protocol.NewResponse(protocol.RequestCodeNotSupported, fmt.Sprintf(" request type %d not supported", req.Code), nil, nil)
}

func (b *apacheBroker) sendLocked(req *protocol.Command) *protocol.Command {
	var h protocol.SendMessageRequest
	if err := h.DecodeSend(req); err != nil {
		return b.malformed(err)
	}
	switch {
	case b.sendCode == protocol.SystemError:
		return protocol.NewResponse(b.sendCode, "create mapped file failed, server is busy or broken.", nil, nil)
	case b.sendCode == protocol.SystemBusy:
		return protocol.NewResponse(b.sendCode, "[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while", nil, nil)
	case b.sendCode == protocol.ServiceNotAvailable:
		return protocol.NewResponse(b.sendCode, "service not available now", nil, nil)
	case len(req.Body) > maxBody && h.Batch:
		return protocol.NewResponse(protocol.SystemError, "java.lang.RuntimeException: message body size exceeded", nil, nil)
	case len(req.Body) > maxBody:
		return protocol.NewResponse(protocol.MessageIllegal, "the message is illegal, maybe msg body or properties length not matched", nil, nil)
	}
	bodies := [][]byte{req.Body}
	if h.Batch {
		bodies = nil
		if err := message.EachBatchEntry(req.Body, func(m *message.Message) error { bodies = append(bodies, m.Body); return nil }); err != nil {
			return b.malformed(err)
		}
	}
	id := apacheQueueID{string(h.Topic), h.QueueID}
	receipt := protocol.SendMessageResponse{MsgID: strings.Repeat("0", 32), QueueID: h.QueueID, QueueOffset: int64(len(b.queues[id]))}
	for _, body := range bodies {
		plain, err := message.Decompress(message.SysFlag(h.SysFlag), body, 1<<20)
		if err != nil {
			return b.malformed(err)
		}
		r := record{id.topic, fmt.Sprint(b.name, "/", id.queue), time.Now(), plain}
		b.queues[id] = append(b.queues[id], apacheRecord{r, b.sendCode == protocol.Success})
	}
	return protocol.NewResponse(b.sendCode, "", &receipt, nil)
}

func (b *apacheBroker) malformed(err error) *protocol.Command {
	b.t.Errorf("%s got a malformed request: %v", b.name, err)
	return protocol.NewResponse(protocol.SystemError, err.Error(), nil, nil)
}

func (b *apacheBroker) respondWith(code protocol.ResponseCode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sendCode = code
}

func (b *apacheBroker) snapshot() apacheQueues {
	b.mu.Lock()
	defer b.mu.Unlock()
	queues := maps.Clone(b.queues)
	for id, queue := range queues {
		queues[id] = slices.Clone(queue)
	}
	return queues
}
