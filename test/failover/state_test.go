//go:build failover

package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

const orderlyTopic = "orderly"

func TestTimersTransactionsAndOrderlyConsumersSurviveAFailOver(t *testing.T) {
	t.Parallel()
	core := cluster.StartCore(t, cluster.NewNetwork(t), cluster.Options{
		Role: "max_message: 256KiB, transactions: {timeout: 1s, check_interval: 1s, max_checks: 127}",
	})
	c := connectToSite(t, core)
	load := newKeyedLoad(t, c, orderlyTopic)
	stopLoad := load.start("key", 8, 20, 20*time.Millisecond)
	load.awaitMore(50)
	group := &orderlyGroup{t: t, core: core, next: map[int32]int64{}}
	group.join()
	group.join()
	group.awaitAllMembersAtWork()

	old := core.AwaitInSync()
	finishTransactions, finishTimers := openTransactions(t, core), startTimers(t, c)
	if !lockFirstQueue(t, c, core, "owner") {
		t.Fatal("a free queue was not granted")
	}
	runStep(t, "the master is killed, and a lock stays with its owner", func() {
		old.Kill()
		core.Master(old)
		if lockFirstQueue(t, c, core, "rival") || !lockFirstQueue(t, c, core, "owner") {
			t.Error("the lock has not stayed with its owner")
		}
	})
	runStep(t, "orderly consumers go on, and a third joins them", func() {
		group.join()
		load.awaitMore(50)
		group.awaitAllMembersAtWork()
		stopLoad()
		group.verify(load)
	})
	runStep(t, "open transactions are checked", finishTransactions)
	runStep(t, "timers fire", finishTimers)
}

// lockFirstQueue asks the master for a lock, as a consumer that does not renew it.
func lockFirstQueue(t *testing.T, c *client.Client, core *cluster.Group, clientID string) bool {
	t.Helper()
	body, err := protocol.Marshal(protocol.LockBatchRequest{ConsumerGroup: "silent", ClientID: clientID, MQSet: []client.Queue{{Topic: orderlyTopic}}})
	if err != nil {
		t.Fatal(err)
	}
	var granted protocol.LockBatchResponse
	cluster.Await(t, "a decision about a lock", func() error {
		resp, err := c.CallOK(t.Context(), core.Master().RocketMQ, protocol.NewRequest(protocol.LockBatchMQ, nil, body))
		if err != nil {
			return err
		}
		return protocol.Unmarshal(resp.Body, &granted)
	})
	return len(granted.LockOKMQSet) == 1
}

// startTimers sends delayed messages of both kinds. finish demands that all arrive once, and none early.
func startTimers(t *testing.T, c *client.Client) (finish func()) {
	p, err := c.NewProducer(client.ProducerOptions{Group: "timers"})
	if err != nil {
		t.Fatal(err)
	}
	const delay = 5 * time.Second // that of level 2
	due := time.Now().Add(delay).UnixMilli()
	for body, option := range map[string]client.MessageOption{"timer": client.WithDelay(delay), "level": client.WithDelayLevel(2)} {
		cluster.Await(t, "a delayed send", func() error {
			_, err := p.Send(t.Context(), client.NewMessage("timers", []byte(body), option))
			return err
		})
	}
	return func() {
		r := newTopicReader(t, c, "timers")
		r.awaitBodies("timer", "level")
		seen := map[string]bool{}
		for _, m := range r.messages {
			id, _ := m.Property("UNIQ_KEY") // a send that is tried again has another
			if seen[id] {
				t.Errorf("%s was delivered twice", m.Body)
			}
			seen[id] = true
			if m.StoreTimestamp < due {
				t.Errorf("%s was delivered %d ms early", m.Body, due-m.StoreTimestamp)
			}
		}
	}
}

// openTransactions leaves two transactions undecided. finish lets the checker commit one and roll back the other.
func openTransactions(t *testing.T, core *cluster.Group) (finish func()) {
	var decided, rolledBack atomic.Bool
	decide := func(_ context.Context, m *client.Message) client.TransactionState {
		switch {
		case !decided.Load():
			return client.Unknown
		case string(m.Body) == "commit":
			return client.Commit
		}
		rolledBack.Store(true)
		return client.Rollback
	}
	c := connectToSite(t, core)
	p, err := c.NewProducer(client.ProducerOptions{Group: "transactions", Checker: client.CheckFunc(decide)})
	if err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{"rollback", "commit"} {
		cluster.Await(t, "a half message", func() error {
			_, err := p.SendTransaction(t.Context(), client.NewMessage("transactions", []byte(body)), decide)
			return err
		})
	}
	return func() {
		r := newTopicReader(t, connectToSite(t, core), "transactions")
		if r.awaitCount(0); len(r.messages) > 0 {
			t.Errorf("%s was delivered before its transaction ended", r.messages[0].Body)
		}
		decided.Store(true)
		cluster.Await(t, "the check of the other transaction", func() error {
			if !rolledBack.Load() {
				return fmt.Errorf("the producer has not been asked")
			}
			return nil
		})
		if r.awaitBodies("commit"); r.hasBody("rollback") {
			t.Error("the transaction that was rolled back was delivered")
		}
	}
}

func (r *topicReader) hasBody(body string) bool {
	return slices.ContainsFunc(r.messages, func(m *client.Message) bool { return string(m.Body) == body })
}

func (r *topicReader) awaitBodies(bodies ...string) {
	r.t.Helper()
	r.await("messages in "+r.topic, func() error {
		for _, body := range bodies {
			if !r.hasBody(body) {
				return fmt.Errorf("%s is missing", body)
			}
		}
		return nil
	})
}

// An orderlyGroup is a consumer group whose handlers check that each queue has one owner, and skips no message.
type orderlyGroup struct {
	t    *testing.T
	core *cluster.Group
	busy [8]atomic.Bool // by queue

	mu      sync.Mutex
	next    map[int32]int64 // by queue, the first offset that was never handled
	handled []keyedID       // first deliveries
	repeats int
	counts  []int // of deliveries, by member
}

func (g *orderlyGroup) join() {
	g.t.Helper()
	g.mu.Lock()
	member := len(g.counts)
	g.counts = append(g.counts, 0)
	g.mu.Unlock()
	c := connectToSite(g.t, g.core)
	o := client.ConsumerOptions{Group: "orderly", Subscriptions: []client.Subscription{{Topic: orderlyTopic}}, Orderly: true, FromWhere: client.FromFirst}
	cluster.Await(g.t, "a consumer", func() error {
		_, err := c.Consume(g.t.Context(), o, func(_ context.Context, m *client.Message) error { g.handle(member, m); return nil })
		return err
	})
}

func (g *orderlyGroup) handle(member int, m *client.Message) {
	if g.busy[m.QueueID].Swap(true) {
		g.t.Errorf("two handlers work on queue %d", m.QueueID)
	}
	defer g.busy[m.QueueID].Store(false)
	time.Sleep(5 * time.Millisecond) // work, during which a second owner would show
	g.mu.Lock()
	defer g.mu.Unlock()
	g.counts[member]++
	switch next := g.next[m.QueueID]; {
	case m.QueueOffset > next:
		g.t.Errorf("queue %d: offset %d came before %d", m.QueueID, m.QueueOffset, next)
	case m.QueueOffset < next: // the new master's offsets may be some seconds old
		g.repeats++
		return
	}
	g.next[m.QueueID], g.handled = m.QueueOffset+1, append(g.handled, keyedIDOf(m))
}

// awaitAllMembersAtWork waits until each member has handled another message.
func (g *orderlyGroup) awaitAllMembersAtWork() {
	g.t.Helper()
	g.mu.Lock()
	clear(g.counts)
	g.mu.Unlock()
	cluster.Await(g.t, "deliveries to every member", func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if slices.Contains(g.counts, 0) {
			return fmt.Errorf("deliveries by member: %v", g.counts)
		}
		return nil
	})
}

func (g *orderlyGroup) verify(load *keyedLoad) {
	g.t.Helper()
	cluster.Await(g.t, "the delivery of all messages", func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		missing := load.acknowledged()
		for _, id := range g.handled {
			delete(missing, id)
		}
		if len(missing) > 0 {
			return fmt.Errorf("%d are missing; the queues are at %v", len(missing), g.next)
		}
		return nil
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	load.check("orderly consumers", g.handled)
	g.t.Logf("%d deliveries were repeats", g.repeats)
}
