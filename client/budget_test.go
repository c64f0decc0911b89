package client_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const (
	largeBody   = 16 << 10
	smallBudget = 4 * largeBody
	// budgetBound is smallBudget with one more pulled and one more loaded message.
	budgetBound = smallBudget + 2*(largeBody+1024)
)

// largeMessages is a topic whose queues get messages of largeBody bytes.
type largeMessages struct {
	t       *testing.T
	cluster *clienttest.Cluster
	c       *client.Client
	p       *client.Producer
	queues  []client.Queue
}

// newLargeMessages sends uncompressed messages if compressOver is negative.
func newLargeMessages(t *testing.T, brokers, queues, compressOver int) *largeMessages {
	cluster, c, _ := consuming(t, brokers, queues)
	all, err := c.Queues(t.Context(), "orders")
	mustSucceed(t, err)
	return &largeMessages{t, cluster, c, producer(t, c, client.ProducerOptions{CompressOver: compressOver}), all}
}

func (l *largeMessages) send(each int, queues ...client.Queue) {
	for _, q := range queues {
		for range each {
			_, err := l.p.SendTo(l.t.Context(), q, client.Message{Topic: "orders", Body: make([]byte, largeBody)})
			mustSucceed(l.t, err)
		}
	}
}

func budgetOptions() client.ConsumerOptions {
	o := groupOptions()
	o.MaxBytes = smallBudget
	return o
}

func (l *largeMessages) orderlyOptions() client.ConsumerOptions {
	newLockTable(l.cluster)
	o := budgetOptions()
	o.Orderly = true
	return o
}

// pullSingly returns one message for each pull, as real brokers do for messages that are a quarter of a usual budget.
// Pulls for which hangs is true get no response.
func (l *largeMessages) pullSingly(hangs func(broker string, offset int64) bool) {
	l.cluster.Control(protocol.PullMessage, func(r clienttest.Request) clienttest.Verdict {
		var h protocol.PullMessageRequest
		if r.Command.DecodeHeader(&h) != nil || hangs(r.Broker, h.QueueOffset) {
			return clienttest.Verdict{Ignore: true, Silent: true}
		}
		limitPull(r.Command, &h, 1)
		return clienttest.Verdict{}
	})
}

func neverHangs(string, int64) bool { return false }

// watchBudget samples a consumer's memory until the test ends.
func watchBudget(t *testing.T, stats func() client.ConsumerStats, bound int) {
	go func() {
		for t.Context().Err() == nil {
			if held := stats().BufferedBytes; held > bound {
				t.Errorf("the consumer holds %d bytes, want at most %d", held, bound)
				return
			}
			select {
			case <-time.After(70 * time.Millisecond):
			case <-t.Context().Done():
			}
		}
	}()
}

func TestMaxBytesBoundsAllQueuesTogether(t *testing.T) {
	for name, tt := range map[string]struct {
		compressOver int
		burst        bool // the messages arrive while every queue has a long poll
		bound        int
	}{
		"backlog":    {-1, false, budgetBound},
		"burst":      {-1, true, budgetBound},
		"compressed": {1, false, budgetBound + largeBody},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLargeMessages(t, 1, 16, tt.compressOver)
				if tt.compressOver < 0 {
					l.pullSingly(neverHangs)
				}
				if !tt.burst {
					l.send(4, l.queues...)
				}
				var handled, inHandlers atomic.Int64
				o := budgetOptions()
				o.MaxBodyBytes = largeBody
				consumer, err := l.c.ConsumeBatches(t.Context(), o, func(_ context.Context, ms []*client.Message) error {
					if n := inHandlers.Add(int64(len(ms))); n*largeBody > budgetBound || len(ms[0].Body) != largeBody {
						t.Errorf("handlers have %d messages of %d bytes", n, len(ms[0].Body))
					}
					time.Sleep(time.Second)
					inHandlers.Add(-int64(len(ms)))
					handled.Add(int64(len(ms)))
					return nil
				})
				mustSucceed(t, err)
				watchBudget(t, consumer.Stats, tt.bound)
				if pass(time.Second); tt.burst {
					if held := consumer.Stats().BufferedBytes; held != 0 {
						t.Errorf("idle long polls hold %d bytes", held)
					}
					l.send(4, l.queues...)
				}
				pass(40 * time.Second) // too short for one message at a time
				if held := consumer.Stats().BufferedBytes; handled.Load() != 64 || held != 0 {
					t.Errorf("%d of 64 messages are handled, and %d bytes remain", handled.Load(), held)
				}
			})
		})
	}
}

func TestBusyQueuesDoNotStarveAQuietOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeMessages(t, 1, 8, -1)
		l.send(20, l.queues[1:]...)
		l.pullSingly(neverHangs)
		var arrived atomic.Bool
		o := budgetOptions()
		o.Concurrency = 1
		consume(t, l.c, o, func(_ context.Context, m *client.Message) error {
			arrived.CompareAndSwap(false, m.QueueID == 0)
			time.Sleep(time.Second)
			return nil
		})
		pass(5 * time.Second)
		l.send(1, l.queues[0])
		if pass(10 * time.Second); !arrived.Load() {
			t.Error("the quiet queue's message has waited for more than one turn of the others")
		}
	})
}

func TestFailingQueuesYieldTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeMessages(t, 1, 12, -1)
		l.send(3, l.queues[1:]...)
		l.pullSingly(neverHangs)
		var repaired atomic.Bool
		var mu sync.Mutex
		attempts, accepted := map[int32]int32{}, map[int32][]int64{}
		got := consume(t, l.c, l.orderlyOptions(), func(_ context.Context, m *client.Message) error {
			mu.Lock()
			defer mu.Unlock()
			if m.QueueOffset == 0 && m.ReconsumeTimes != attempts[m.QueueID] {
				t.Errorf("ReconsumeTimes is %d after %d attempts", m.ReconsumeTimes, attempts[m.QueueID])
			}
			if attempts[m.QueueID]++; m.QueueID != 0 && !repaired.Load() {
				return errNotNow
			}
			accepted[m.QueueID] = append(accepted[m.QueueID], m.QueueOffset)
			return nil
		})
		watchBudget(t, got.consumer.Stats, budgetBound)
		pass(5 * time.Second)
		l.send(3, l.queues[0])
		if pass(3 * time.Second); got.consumer.Stats().Consumed != 3 {
			t.Error("the failing queues block the healthy one")
		}
		repaired.Store(true)
		pass(5 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		for _, q := range l.queues {
			if !slices.Equal(accepted[q.QueueID], []int64{0, 1, 2}) {
				t.Errorf("queue %d delivered %v", q.QueueID, accepted[q.QueueID])
			}
		}
	})
}

// pollAll returns "queue/offset" of the records that arrive until none has for 5 s.
func pollAll(t *testing.T, p *client.PullConsumer) (got []string) {
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		records, err := p.Poll(ctx)
		if cancel(); err != nil {
			return got
		}
		if len(records)*len(records[0].Body) > budgetBound {
			t.Errorf("one poll returned %d records of %d bytes", len(records), len(records[0].Body))
		}
		for _, r := range records {
			got = append(got, fmt.Sprint(r.QueueID, "/", r.QueueOffset))
		}
	}
}

func TestPausedQueuesYieldTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeMessages(t, 1, 8, -1)
		l.send(2, l.queues[1:]...)
		l.pullSingly(neverHangs)
		p, err := l.c.NewPullConsumer(t.Context(), budgetOptions())
		mustSucceed(t, err)
		watchBudget(t, p.Stats, budgetBound)
		pass(time.Second)
		p.Pause(l.queues[1:]...)
		l.send(2, l.queues[0])
		if got := pollAll(t, p); !slices.Equal(got, []string{"0/0", "0/1"}) {
			t.Errorf("beside paused queues: got %q", got)
		}
		broker := l.cluster.Broker("broker-a")
		broker.Expire("orders", 1, 1)
		p.Resume(l.queues[1:3]...)
		reject(l.cluster, protocol.PullMessage, protocol.SystemBusy, "busy")
		time.AfterFunc(2*time.Second, func() { l.pullSingly(neverHangs) })
		got := slices.DeleteFunc(pollAll(t, p), func(s string) bool { return s == "1/0" }) // it may not have been evicted
		if slices.Sort(got); !slices.Equal(got, []string{"1/1", "2/0", "2/1"}) {
			t.Errorf("after Resume: got %q", got)
		}
	})
}

func TestPollDecompressesNoMoreThanMaxBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeMessages(t, 1, 1, 1)
		l.send(20, l.queues...)
		p, err := l.c.NewPullConsumer(t.Context(), budgetOptions())
		mustSucceed(t, err)
		got := pollAll(t, p)
		for i := range 20 {
			if len(got) != 20 || got[i] != fmt.Sprint("0/", i) {
				t.Fatalf("got %q", got)
			}
		}
	})
}

func TestHungBrokerDoesNotKeepTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeMessages(t, 2, 4, -1)
		l.send(3, l.queues[:4]...)
		l.pullSingly(func(broker string, offset int64) bool { return broker == l.queues[0].BrokerName && offset > 0 })
		got := consume(t, l.c, budgetOptions(), nil)
		pass(time.Second)
		l.send(3, l.queues[4:]...)
		if pass(10 * time.Second); len(got.list()) != 4+12 {
			t.Errorf("got %d messages, want 4 of the hung broker and 12 of the other", len(got.list()))
		}
	})
}

// Sizes, compression and failures are random, so that responses are discarded, batches shortened and messages evicted.
func TestTightBudgetKeepsOrderAndLeaksNothing(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			l, random := newLargeMessages(t, 1, 6, largeBody/2), rand.New(rand.NewPCG(seed, 3))
			failures, bodies := map[[2]int]int{}, make([][][]byte, len(l.queues))
			for range 120 {
				q := random.IntN(len(l.queues))
				body := bytes.Repeat([]byte{byte(random.Uint32())}, []int{10, 10, largeBody/2 - 1, largeBody}[random.IntN(4)])
				failures[[2]int{q, len(bodies[q])}], bodies[q] = max(random.IntN(8)-4, 0), append(bodies[q], body)
				_, err := l.p.SendTo(t.Context(), l.queues[q], client.Message{Topic: "orders", Body: body})
				mustSucceed(t, err)
			}
			var mu sync.Mutex
			next, o := make([]int, len(l.queues)), l.orderlyOptions()
			o.MaxBytes = largeBody
			consumer, err := l.c.ConsumeBatches(t.Context(), o, func(_ context.Context, ms []*client.Message) error {
				time.Sleep(300 * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				for _, m := range ms {
					q, offset := int(m.QueueID), int(m.QueueOffset)
					if offset != next[q] || !bytes.Equal(m.Body, bodies[q][offset]) {
						t.Errorf("seed %d: got offset %d of queue %d, want offset %d and its body", seed, offset, q, next[q])
					}
					if failures[[2]int{q, offset}]--; failures[[2]int{q, offset}] >= 0 {
						return client.Partial(errNotNow, m)
					}
					next[q]++
				}
				return nil
			})
			mustSucceed(t, err)
			if pass(3 * time.Minute); consumer.Stats().BufferedBytes != 0 {
				t.Errorf("seed %d: %d bytes remain", seed, consumer.Stats().BufferedBytes)
			}
			mu.Lock()
			defer mu.Unlock()
			for q := range next {
				if next[q] != len(bodies[q]) {
					t.Errorf("seed %d: queue %d has delivered %d of %d messages", seed, q, next[q], len(bodies[q]))
				}
			}
		})
	}
}
