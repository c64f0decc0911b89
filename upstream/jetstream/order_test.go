package jetstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
)

// A fault is what happens to one publish.
type fault int

const (
	delivered  fault = iota
	vanished         // as during a leader change: neither stored nor answered
	ackLost          // stored, and then the connection breaks
	faultKinds = 3
)

// A faultyNetwork applies faults to the publishes on sluice.>, and can limit the rate of writes.
type faultyNetwork struct {
	sockets.Network
	rate int // bytes per second; 0: unlimited

	mu        sync.Mutex
	decide    func(n int) fault // for the nth publish; nil: delivered
	publishes int
	dials     int
}

func newFaultyNetwork(t *testing.T, j *jetStreamServer) *faultyNetwork {
	nc := j.Connect()
	must(nc.Subscribe("vanish.>", func(*nats.Msg) {})) // so that the server does not answer "no responders"
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return &faultyNetwork{Network: j.Network()}
}

func (n *faultyNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	n.dials++
	n.mu.Unlock()
	c, err := n.Network.Dial(ctx, address)
	return &faultyConn{Conn: c, network: n}, err
}

func (n *faultyNetwork) counts() (publishes, dials int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.publishes, n.dials
}

func (n *faultyNetwork) next() fault {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.publishes++; n.decide == nil {
		return delivered
	}
	return n.decide(n.publishes)
}

type faultyConn struct {
	net.Conn
	network *faultyNetwork
}

func (c *faultyConn) Write(p []byte) (int, error) {
	const verb = "HPUB "
	data, cut := slices.Clone(p), false
	for rest := data; ; rest = rest[len(verb):] {
		i := bytes.Index(rest, []byte(verb+"sluice."))
		if i < 0 {
			break
		}
		switch rest = rest[i:]; c.network.next() {
		case vanished:
			copy(rest[len(verb):], "vanish")
		case ackLost:
			cut = true
		case delivered:
		}
	}
	if rate := c.network.rate; rate > 0 {
		time.Sleep(time.Duration(len(p)) * time.Second / time.Duration(rate))
	}
	n, err := c.Conn.Write(data)
	if cut {
		_ = c.Close()
	}
	return n, err
}

// startSender runs a sender with the given ledger, which may be nil, and waits for its connection.
// stop ends it before the test does.
func startSender(t *testing.T, j *jetStreamServer, o Options, ledger *forward.Ledger) (s *Driver, stop func()) {
	t.Helper()
	if o.URL == "" {
		o.URL = j.URL()
	}
	if o.Network == nil {
		o.Network = j.Network()
	}
	o.ReconnectWait = 10 * time.Millisecond
	if s = must(New(o)); ledger != nil {
		s.UseLedger(ledger)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var run sync.WaitGroup
	run.Go(func() { _ = s.Run(ctx) })
	stop = func() {
		cancel()
		run.Wait()
	}
	t.Cleanup(stop)
	awaitConnected(t, s)
	return s, stop
}

// forwardAll sends b like a forwarder: three batches at a time, retrying until every message is
// stored or rejected. It returns the offsets of the rejected ones.
func forwardAll(t *testing.T, s *Driver, b forward.Batch, batchSize int) (rejected []int64) {
	t.Helper()
	for rest, failures := b.Messages, 0; len(rest) > 0; {
		var window []forward.Pending
		for part := range slices.Chunk(rest[:min(3*batchSize, len(rest))], batchSize) {
			b.Messages, b.Continues = part, len(window) > 0
			window = append(window, s.Start(t.Context(), b))
		}
		var err error
		for _, pending := range window {
			if r := pending.Wait(); err == nil {
				rest, err = rest[r.Accepted:], r.Err
			}
		}
		if _, ok := errors.AsType[*forward.RejectedError](err); ok {
			rejected, rest = append(rejected, rest[0].QueueOffset), rest[1:]
		} else if err != nil {
			if failures++; failures > 300 {
				t.Fatalf("no progress at offset %d: %v", rest[0].QueueOffset, err)
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	return rejected
}

func reported(s *Driver, cause forward.Cause, offset int64) bool {
	return slices.ContainsFunc(s.Stats().Ranges, func(r forward.Range) bool { return r.Cause == cause && r.From <= offset && offset < r.To })
}

func edgeStream() natsjs.StreamConfig {
	return natsjs.StreamConfig{Name: "EDGE", Subjects: []string{"sluice.>"}, Duplicates: time.Hour}
}

var orderModes = []struct {
	name   string
	mode   OrderMode
	atomic bool
}{{"atomic", OrderAuto, true}, {"strict", OrderStrict, false}, {"pipelined", OrderAuto, false}}

func TestNATSStoresOnceAndInOrderOrReports(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range orderModes {
		for seed := range uint64(4) {
			t.Run(fmt.Sprint(tt.name, "/", seed), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					j, config := startJetStream(t), edgeStream()
					config.AllowAtomicPublish, config.MaxMsgSize, config.Storage = tt.atomic, 1000, natsjs.MemoryStorage
					j.update(config)
					network, random := newFaultyNetwork(t, j), rand.New(rand.NewPCG(seed, 0))
					ms, wantRejected := spooled(0, 200), []int64(nil)
					for i := range ms {
						ms[i].SetProperty("key", strconv.Itoa(random.IntN(5)))
						if random.IntN(50) == 0 {
							ms[i].Body, wantRejected = make([]byte, 1000), append(wantRejected, int64(i))
						}
					}
					network.decide = func(int) fault {
						if random.IntN(30) > 0 {
							return delivered
						}
						return fault(random.IntN(faultKinds))
					}
					s, _ := startSender(t, j, Options{Stream: "EDGE", Order: tt.mode, Network: network, AckTimeout: time.Second}, nil)
					b := orders(0, ms)
					b.OrderingKey = "key"
					if rejected := forwardAll(t, s, b, 16); !slices.Equal(rejected, wantRejected) {
						t.Errorf("rejected %v, want %v", rejected, wantRejected)
					}

					stored, newest := map[int]bool{}, map[string]int{}
					for _, m := range j.messages("EDGE") {
						offset, key := must(strconv.Atoi(string(m.Data))), m.Header.Get(HeaderProperty+"key")
						if stored[offset] {
							t.Errorf("%d is stored twice", offset)
						}
						if offset < newest[key] && (tt.name != "pipelined" || !reported(s, forward.CauseReordered, int64(offset))) {
							t.Errorf("%d is stored after %d; ranges: %+v", offset, newest[key], s.Stats().Ranges)
						}
						stored[offset], newest[key] = true, max(newest[key], offset)
					}
					if len(stored)+len(wantRejected) != len(ms) {
						t.Errorf("%d stored and %d rejected of %d", len(stored), len(wantRejected), len(ms))
					}
					if ranges := s.Stats().Ranges; tt.name != "pipelined" && len(ranges) > 0 {
						t.Errorf("reported %+v", ranges)
					}
				})
			})
		}
	}
}

func TestNATSOrderWhenTheStreamIsFull(t *testing.T) {
	for _, tt := range orderModes {
		t.Run(tt.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				j, config := startJetStream(t), edgeStream()
				config.AllowAtomicPublish, config.Discard, config.MaxBytes = tt.atomic, natsjs.DiscardNew, 4000
				config.Duplicates = time.Second
				j.update(config)
				network := newFaultyNetwork(t, j)
				network.rate = 1 << 20 // a pipeline publishes all messages before the first response
				s, _ := startSender(t, j, Options{Stream: "EDGE", Order: tt.mode, Network: network}, nil)
				ms := spooled(0, 4)
				ms[0].Body, ms[1].Body = bytes.Repeat([]byte("0"), 2000), bytes.Repeat([]byte("1"), 2000)
				if n, err := forwardtest.Send(t.Context(), s, orders(0, ms)); n != 1 || !errors.Is(err, forward.ErrUnavailable) {
					t.Fatalf("accepted %d: %v", n, err)
				}
				time.Sleep(time.Minute) // the stream forgets the ids
				config.MaxBytes = -1
				j.update(config)
				sendAll(t, s, ms[1:])
				got := ""
				for _, body := range j.bodies("EDGE") {
					got += body[4:5]
				}
				for _, r := range s.Stats().Ranges {
					got += fmt.Sprintf(" %s %d-%d", r.Cause, r.From, r.To)
				}
				want := "0123"
				if tt.name == "pipelined" {
					want = "0231 reordered 1-4"
				}
				if got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}

func TestNATSPublishesNothingAgainAfterARejection(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, config := startJetStream(t), edgeStream()
		config.MaxMsgSize = 1000
		j.update(config)
		network := newFaultyNetwork(t, j)
		network.rate = 1 << 20 // all batches are published before the first answer
		s, _ := startSender(t, j, Options{Stream: "EDGE", Network: network}, nil)
		ms, want := spooled(0, 60), []int64{3, 4, 30, 58, 59}
		for _, i := range want {
			ms[i].Body = make([]byte, 1000)
		}
		rejected := forwardAll(t, s, orders(0, ms), 20)
		if publishes, _ := network.counts(); !slices.Equal(rejected, want) || publishes != len(ms) || len(s.Stats().Ranges) > 0 {
			t.Errorf("rejected %v with %d publishes; %+v", rejected, publishes, s.Stats())
		}
		if n := s.Ledger().Remembered(); n != 0 {
			t.Errorf("%d outcomes are still remembered", n)
		}
	})
}

func TestNATSAdaptsToTheServersBatchLimit(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		j := &jetStreamServer{natstest.Start(t, memnet.New(), &server.Options{JetStream: true, JetStreamLimits: server.JSLimitOpts{MaxBatchSize: 10}}), t}
		s, ms := edge(t, j), spooled(0, 100)
		sendAll(t, s, ms)
		if got, limit := j.bodies("EDGE"), s.conn.Load().batchLimit.Load(); !slices.Equal(got, bodies(ms)) || limit > 10 || limit < 5 {
			t.Errorf("limit %d, stored %v", limit, got)
		}
	})
}

func TestNATSRejectsAMessageLargerThanTheStream(t *testing.T) {
	for _, discard := range []natsjs.DiscardPolicy{natsjs.DiscardOld, natsjs.DiscardNew} {
		natstest.Bubble(t, func(t *testing.T) {
			j, config := startJetStream(t), edgeStream()
			config.Discard, config.MaxBytes, config.AllowAtomicPublish = discard, 10000, discard == natsjs.DiscardNew
			j.update(config)
			s, _ := startSender(t, j, Options{Stream: "EDGE"}, nil)
			ms := spooled(0, 5)
			ms[2].Body = make([]byte, 10000)
			if rejected := forwardAll(t, s, orders(0, ms[:4]), 10); !slices.Equal(rejected, []int64{2}) || len(j.bodies("EDGE")) != 3 {
				t.Errorf("%s: rejected %v, stored %v", discard, rejected, j.bodies("EDGE"))
			}
			config.MaxBytes, ms[4].Body = 1<<20, ms[2].Body
			j.update(config)
			sendAll(t, s, ms[4:])
		})
	}
}

func TestNATSIgnoresASecondAcknowledgement(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := startJetStream(t)
		stream, s := startScripted(t, j), toNATS(t, j, Options{AckTimeout: time.Second})
		var first *nats.Msg
		stream.play(func(_ string, m *nats.Msg) {
			if first == nil {
				first = m
			}
			stream.answer(first, answerStored)
		})
		sendAll(t, s, spooled(0, 1))
		if n, err := forwardtest.Send(t.Context(), s, orders(0, spooled(1, 2))); n != 0 || !errors.Is(err, forward.ErrUnanswered) {
			t.Errorf("accepted %d: %v", n, err)
		}
	})
}

func TestNATSLostAnswerFailsOnlyItsSource(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := startJetStream(t)
		j.update(edgeStream())
		network := newFaultyNetwork(t, j)
		network.decide = func(n int) fault { return map[int]fault{1: vanished}[n] }
		s, _ := startSender(t, j, Options{Stream: "EDGE", Network: network, AckTimeout: time.Second}, nil)
		lost := s.Start(t.Context(), orders(1, spooled(100, 101)))
		for i := range 10 {
			sendAll(t, s, spooled(i, i+1))
			time.Sleep(200 * time.Millisecond)
		}
		synctest.Wait()
		began := time.Now()
		r := lost.Wait()
		if _, dials := network.counts(); !errors.Is(r.Err, forward.ErrUnanswered) || dials != 1 || time.Since(began) > 0 {
			t.Errorf("%+v after %d dials and another %s", r, dials, time.Since(began))
		}
	})
}

func TestNATSLargeMessageCrossesASlowLinkOnce(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := &jetStreamServer{natstest.Start(t, memnet.New(), &server.Options{JetStream: true, MaxPayload: 8 << 20}), t}
		j.update(edgeStream())
		network := newFaultyNetwork(t, j)
		network.rate = 64 << 10
		s, _ := startSender(t, j, Options{Stream: "EDGE", Network: network}, nil)
		ms := spooled(0, 3)
		ms[1].Body = make([]byte, 4<<20)
		sendAll(t, s, ms)
		if publishes, dials := network.counts(); publishes != len(ms) || dials != 1 {
			t.Errorf("%d publishes on %d connections", publishes, dials)
		}
	})
}

func TestNATSNeverPublishesBeforeTheDueTime(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range orderModes {
		natstest.Bubble(t, func(t *testing.T) {
			j, config := startJetStream(t), edgeStream()
			config.AllowAtomicPublish = tt.atomic
			j.update(config)
			s, _ := startSender(t, j, Options{Stream: "EDGE", Order: tt.mode}, nil)
			ms, due := spooled(0, 4), time.Now().Add(time.Minute).Truncate(time.Second)
			ms[2].SetProperty(message.PropertyTimerDeliverMillis, strconv.FormatInt(due.UnixMilli(), 10))
			n, err := forwardtest.Send(t.Context(), s, orders(0, ms))
			if rejected, ok := errors.AsType[*forward.RejectedError](err); n != 2 || !ok || !rejected.NotBefore.Equal(due) || len(j.bodies("EDGE")) != 2 {
				t.Errorf("%s: accepted %d: %v", tt.name, n, err)
			}
			time.Sleep(time.Until(due))
			sendAll(t, s, ms[2:])
		})
	}
}

func TestNATSDoesNotExpandABodyBeyondMaxPayload(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, ms := startJetStream(t), spooled(0, 1)
		ms[0].Body, ms[0].SysFlag = must(message.Compress(message.CompressionZlib, make([]byte, 1<<20))), message.Compressed|message.CompressionZlib
		_, err := forwardtest.Send(t.Context(), edge(t, j), orders(0, ms))
		if _, ok := errors.AsType[*forward.RejectedError](err); !ok || !strings.Contains(err.Error(), "max_payload") {
			t.Errorf("for readers of plain bodies: %v", err)
		}
		sendAll(t, toNATS(t, j, Options{Stream: "EDGE", ReadersDecompress: true}), ms)
		if m := j.messages("EDGE")[0]; !bytes.Equal(m.Data, ms[0].Body) || m.Header.Get(HeaderEncoding) != "zlib" {
			t.Errorf("stored %d bytes with %v", len(m.Data), m.Header)
		}
	})
}
