package forwarding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// The shape of a contract's traffic. It has a queue for each of a cluster's, so that a fault of any broker strikes.
const (
	contractQueues  = 4
	contractBatch   = 16
	batchesInFlight = 4
)

// A contract is one driver, its cluster, and the least that forward.Sender asks of a caller.
type contract struct {
	forwardtest.NoteStore
	t       *testing.T
	kind    kind
	rng     *rand.Rand
	link    *link
	cluster cluster
	sender  forward.Sender
	caps    forward.Caps
	stop    func()

	mu      sync.Mutex
	queues  [contractQueues]sourceQueue
	ranges  []forward.Range
	crashed bool // nothing is saved
}

type sourceQueue struct {
	messages []message.Message
	cursor   int64
	rejected map[int64]bool
	wake     chan struct{}
}

func newContract(t *testing.T, k kind, rng *rand.Rand) *contract {
	network := memnet.New()
	c := &contract{t: t, kind: k, rng: rng, cluster: k.start(t, network, "east", linkHost), link: newLink(t, network, k, 100*time.Millisecond)}
	for i := range c.queues {
		c.queues[i] = sourceQueue{rejected: map[int64]bool{}, wake: make(chan struct{}, 1)}
	}
	c.start()
	t.Cleanup(func() { c.stop() })
	c.caps = c.askCaps()
	return c
}

// askCaps connects as the core does for a batch, for a source that is never sent.
func (c *contract) askCaps() forward.Caps {
	must(c.t, c.sender.Features().Verify(c.t.Context(), upstreamTopics[0]))
	b := forward.Batch{Source: forward.Source{Topic: "unused"}, Topic: upstreamTopics[0], Messages: forwardtest.Spooled(0, 1)}
	spy := &capsSpy{Driver: c.sender.(forward.Driver)}
	if err := forward.New(spy, nil).Start(c.t.Context(), b).Wait().Err; !errors.Is(err, errConnected) {
		c.t.Fatal(err)
	}
	return spy.caps
}

var errConnected = errors.New("connected")

// A capsSpy ends a batch after its driver has connected.
type capsSpy struct {
	forward.Driver
	forward.Publisher
	caps forward.Caps
}

func (s *capsSpy) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	s.Publisher = s.Driver.Open(ctx, t)
	return s
}

func (s *capsSpy) Connect(ms []message.Message) (_ forward.Caps, err error) {
	s.caps, err = s.Publisher.Connect(ms)
	return s.caps, cmp.Or(err, errConnected)
}

func (s *capsSpy) Explain(err error) error { return err }

// start runs a new sender with the saved notes.
func (c *contract) start() {
	ledger := forward.NewLedger(forward.LedgerOptions{Edge: "edge", Epoch: "epoch", Keeper: c, Notes: c.Open("edge").Notes(), Ranges: c.ranges})
	ledger.OnLoss(func(s forward.Source) { c.wake(s.Queue) })
	sender, err := c.cluster.newSender(c.link)
	must(c.t, err)
	c.sender = sender
	c.sender.Features().UseLedger(ledger)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.sender.Run(ctx); err != nil {
			c.t.Error(err)
		}
	})
	for queue := range c.queues {
		running.Go(func() { c.forward(ctx, ledger, queue) })
	}
	c.stop = func() {
		cancel()
		running.Wait()
	}
}

// crash replaces the sender, which saves nothing on its way out.
func (c *contract) crash() {
	c.locked(func() { c.crashed = true })
	c.stop()
	c.locked(func() { c.crashed = false })
	c.start()
}

func (c *contract) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *contract) KeepNotes(notes []forward.Note) {
	c.locked(func() {
		if !c.crashed {
			c.NoteStore.KeepNotes(notes)
		}
	})
}

func (c *contract) KeepRanges(ranges []forward.Range) {
	c.locked(func() {
		if !c.crashed {
			c.ranges = ranges
		}
	})
}

func (c *contract) Fingerprint(s forward.Source, offset int64) (fingerprint int64, _ error) {
	c.locked(func() { fingerprint = cargo.Fingerprint(&c.queues[s.Queue].messages[offset]) })
	return fingerprint, nil
}

func (c *contract) wake(queue int) {
	select {
	case c.queues[queue].wake <- struct{}{}:
	default:
	}
}

// produce adds messages to each queue.
func (c *contract) produce(count int) {
	for range count {
		c.produceBody(func() int { return 1 + c.rng.IntN(200) })
	}
}

// produceBody adds one message to each queue, with padding that does not compress.
func (c *contract) produceBody(size func() int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.queues {
		q := &c.queues[i]
		offset := len(q.messages)
		m := message.Message{Topic: "local", QueueID: int32(i), QueueOffset: int64(offset), BornTimestamp: time.Now().UnixMilli(), Body: fmt.Appendf(nil, "%d/%d ", i, offset)}
		for range size() {
			m.Body = append(m.Body, byte(c.rng.Uint32()))
		}
		m.SetProperty(message.PropertyUniqueKey, fmt.Sprint("key-", i, "-", offset))
		q.messages = append(q.messages, m)
		c.wake(i)
	}
}

// drain waits until all messages are acknowledged or rejected.
func (c *contract) drain() {
	for began, backlog := time.Now(), true; backlog; time.Sleep(100 * time.Millisecond) {
		c.locked(func() {
			backlog = slices.ContainsFunc(c.queues[:], func(q sourceQueue) bool { return q.cursor < int64(len(q.messages)) })
		})
		if time.Since(began) > 2*time.Minute {
			c.t.Fatal("no progress on a reachable upstream")
		}
	}
}

// forward sends one queue until ctx ends.
func (c *contract) forward(ctx context.Context, ledger *forward.Ledger, queue int) {
	q, source := &c.queues[queue], forward.Source{Topic: "local", Queue: queue}
	for ctx.Err() == nil {
		if n, _ := ledger.Note(source); n.LostTo > 0 {
			c.locked(func() { q.cursor = min(q.cursor, n.LostFrom) })
			ledger.Resend(source, n.LostFrom)
		}
		var rest []message.Message
		c.locked(func() { rest = q.messages[q.cursor:] })
		accepted, err := c.send(ctx, source, rest[:min(len(rest), batchesInFlight*contractBatch)])
		ledger.SavePositions()
		wake, pause := q.wake, time.Hour
		c.locked(func() {
			switch q.cursor += int64(accepted); {
			case forward.Rejection(err) != nil:
				q.rejected[q.cursor], q.cursor, pause = true, q.cursor+1, 0
			case errors.Is(err, forward.ErrRestart), err == nil && len(rest) > 0:
				pause = time.Millisecond
			case errors.Is(err, forward.ErrUnavailable):
				wake, pause = nil, time.Second
			case err != nil:
				c.t.Errorf("the error is neither permanent nor transient: %v", err)
			}
		})
		select {
		case <-wake:
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// send pipelines ms in several batches. It overwrites each batch once Start has returned.
func (c *contract) send(ctx context.Context, source forward.Source, ms []message.Message) (accepted int, err error) {
	var pending []forward.Pending
	for chunk := range slices.Chunk(ms, contractBatch) {
		lent := slices.Clone(chunk)
		for i := range lent {
			lent[i].Body, lent[i].Properties = slices.Clone(lent[i].Body), slices.Clone(lent[i].Properties)
		}
		pending = append(pending, c.sender.Start(ctx, forward.Batch{Source: source, Topic: upstreamTopics[0], Messages: lent, Continues: pending != nil}))
		for i := range lent {
			clear(lent[i].Body)
			clear(lent[i].Properties)
		}
	}
	for i, p := range pending {
		r, size := p.Wait(), min(len(ms)-i*contractBatch, contractBatch)
		if (r.Err == nil) != (r.Accepted == size) || err != nil && r.Accepted > 0 {
			c.t.Errorf("a batch of %d messages has the result %+v, after the error %v", size, r, err)
		}
		if err == nil {
			accepted, err = accepted+r.Accepted, r.Err
		}
	}
	return accepted, err
}
