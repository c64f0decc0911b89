package sdk_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

var modelSeeds = flag.Uint64("model-seeds", 2, "how many seeds TestGroupsSurviveRandomFaults runs")

const (
	modelNameServer = "127.0.0.1:9876"
	modelQueues     = 2 // at each broker
	modelSteps      = 40
	// modelStall is longer than StopTimeout, and shorter than the 30 s that a lock outlasts its lease.
	modelStall = 12 * time.Second
)

var (
	modelBrokers = []string{"127.0.0.1:10911", "127.0.0.1:10921"}
	modelGroups  = []string{"concurrent", "orderly", "pull"}
)

// TestGroupsSurviveRandomFaults checks that every group consumes or dead-letters every message, and that the
// orderly group does so in order, one call at a time. The seed fixes the faults, but not the scheduling.
func TestGroupsSurviveRandomFaults(t *testing.T) {
	fixture.Slow(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				g := newGroupModel(t, seed)
				for range modelSteps {
					g.step()
				}
				g.finish()
			})
		})
	}
}

// A modelMessage is the body of a message: its place at the time of sending.
type modelMessage struct{ broker, queue, offset int }

func (m modelMessage) String() string { return fmt.Sprint(m.broker, m.queue, m.offset) }

func parseModelMessage(m *client.Message) (id modelMessage) {
	_, _ = fmt.Sscan(string(m.Body), &id.broker, &id.queue, &id.offset) // a wrong body shows as a lost message
	return id
}

// An orderlyCall is a call of the orderly group's handler that has not returned.
type orderlyCall struct {
	broker, queue int
	restarts      int // of the broker before the call began
}

type groupModel struct {
	t       *testing.T
	faults  *rand.Rand
	network *memnet.Network
	c       *client.Client
	p       *client.Producer
	dirs    [2]string
	brokers [2]*nodetest.Node
	sent    [2][modelQueues]int
	members map[string][]*modelMember
	joined  int
	running sync.WaitGroup

	mu       sync.Mutex
	outcomes *rand.Rand
	restarts [2]int
	calls    map[orderlyCall]bool
	consumed map[string]map[modelMessage]bool // by group
	dead     map[string]map[modelMessage]bool // read from the group's dead-letter topic
	skipped  map[modelMessage]bool            // unconsumed when the orderly group got the next one, so it must be a dead letter
}

func newGroupModel(t *testing.T, seed uint64) *groupModel {
	g := &groupModel{
		t: t, faults: rand.New(rand.NewPCG(seed, 0)), outcomes: rand.New(rand.NewPCG(seed, 1)), network: memnet.New(),
		members: map[string][]*modelMember{}, calls: map[orderlyCall]bool{}, skipped: map[modelMessage]bool{},
		consumed: map[string]map[modelMessage]bool{}, dead: map[string]map[modelMessage]bool{},
	}
	nodetest.Start(t, g.network, t.TempDir(), "roles=[namesrv]", "namesrv.listen="+modelNameServer)
	var err error
	g.c, err = client.Connect(t.Context(), client.Options{NameServers: []string{modelNameServer}, Network: g.network})
	mustSucceed(t, err)
	t.Cleanup(func() { _ = g.c.Close() })
	for i, addr := range modelBrokers {
		g.dirs[i] = t.TempDir()
		g.startBroker(i)
		mustSucceed(t, admin.CreateTopic(t.Context(), g.c, addr, protocol.TopicConfig{
			TopicName: "orders", ReadQueueNums: modelQueues, WriteQueueNums: modelQueues, Perm: protocol.PermRead | protocol.PermWrite,
		}))
	}
	pass(5 * time.Second) // the brokers register the topic
	g.p = producer(t, g.c, client.ProducerOptions{})
	for _, group := range modelGroups {
		g.consumed[group], g.dead[group] = map[modelMessage]bool{}, map[modelMessage]bool{}
	}
	for _, group := range slices.Repeat(modelGroups, 2) {
		g.join(group)
	}
	return g
}

func (g *groupModel) startBroker(i int) {
	g.brokers[i] = nodetest.Start(g.t, g.network, g.dirs[i], "roles=[broker]", fmt.Sprint("broker.name=b", i),
		"broker.listen="+modelBrokers[i], "broker.namesrv=["+modelNameServer+"]", "broker.delay_levels=1s 1s 2s 3s")
	synctest.Wait()
}

func (g *groupModel) randomDuration(limit time.Duration) time.Duration {
	return time.Duration(g.faults.Int64N(int64(limit)))
}

// step sends messages and injects one fault while they are being consumed.
func (g *groupModel) step() {
	for range 8 {
		g.send(g.faults.IntN(len(g.brokers)), g.faults.IntN(modelQueues))
	}
	time.Sleep(g.randomDuration(time.Second))
	group := modelGroups[g.faults.IntN(len(modelGroups))]
	members, fault := g.members[group], g.faults.IntN(10)
	if len(members) == 0 || fault < 3 {
		g.join(group)
		return
	}
	switch i := g.faults.IntN(len(members)); {
	case fault < 5:
		g.leave(members[i])
		g.members[group] = slices.Delete(members, i, i+1)
	case fault < 7:
		members[i].disconnect(0)
	case fault < 8:
		members[i].disconnect(g.randomDuration(90 * time.Second))
	default:
		g.restart(g.faults.IntN(len(g.brokers)))
	}
	time.Sleep(g.randomDuration(3 * time.Second))
}

func (g *groupModel) send(broker, queue int) {
	id := modelMessage{broker, queue, g.sent[broker][queue]}
	to := client.Queue{Topic: "orders", BrokerName: fmt.Sprint("b", broker), QueueID: int32(queue)}
	_, err := g.p.SendTo(g.t.Context(), to, *textMessage("orders", id.String()))
	mustSucceed(g.t, err)
	g.sent[broker][queue]++
}

func (g *groupModel) restart(broker int) {
	g.brokers[broker].Stop()
	synctest.Wait()
	g.mu.Lock()
	g.restarts[broker]++
	g.mu.Unlock()
	time.Sleep(g.randomDuration(3 * time.Second))
	g.startBroker(broker)
	g.c.ForgetRoutes()
}

// A modelMember is a client with one consumer, on a network that can fail.
type modelMember struct {
	*memnet.Network
	c *client.Client

	mu        sync.Mutex
	conns     []net.Conn
	downUntil time.Time
}

func (m *modelMember) Dial(ctx context.Context, address string) (net.Conn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().Before(m.downUntil) {
		return nil, errors.New("the network is down")
	}
	conn, err := m.Network.Dial(ctx, address)
	if err == nil {
		m.conns = append(m.conns, conn)
	}
	return conn, err
}

func (m *modelMember) disconnect(outage time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, conn := range m.conns {
		_ = conn.Close()
	}
	m.conns, m.downUntil = nil, time.Now().Add(outage)
}

func (g *groupModel) join(group string) {
	g.joined++
	m, ctx := &modelMember{Network: g.network}, g.t.Context()
	var err error
	m.c, err = client.Connect(ctx, client.Options{
		NameServers: []string{modelNameServer}, Network: m, InstanceName: fmt.Sprint(g.faults.IntN(100), "-", g.joined),
	})
	mustSucceed(g.t, err)
	g.t.Cleanup(func() { _ = m.c.Close() })
	g.members[group] = append(g.members[group], m)
	o := client.ConsumerOptions{
		Group: group, Subscriptions: []client.Subscription{{Topic: "orders"}},
		BatchSize: 1 + g.faults.IntN(4), MaxQueueMessages: 2 + g.faults.IntN(20),
	}
	if group == "pull" {
		consumer, err := m.c.NewPullConsumer(ctx, o)
		mustSucceed(g.t, err)
		g.running.Go(func() { g.poll(consumer) })
		return
	}
	o.Orderly, o.MaxRetries, o.Concurrency = group == "orderly", 2, 1+g.faults.IntN(4)
	_, err = m.c.ConsumeBatches(ctx, o, func(ctx context.Context, ms []*client.Message) error {
		if o.Orderly {
			defer g.enterOrderly(parseModelMessage(ms[0]))()
		}
		return g.handle(ctx, group, ms)
	})
	mustSucceed(g.t, err)
}

// leave closes a member in the background. Close may report a stalled handler or an unreachable broker.
func (g *groupModel) leave(m *modelMember) { g.running.Go(func() { _ = m.c.Close() }) }

func (g *groupModel) roll(n int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.outcomes.IntN(n)
}

func (g *groupModel) record(set map[modelMessage]bool, m *client.Message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	set[parseModelMessage(m)] = true
}

// enterOrderly checks the start of an orderly call. A restarted broker has forgotten its locks,
// so a call from before the restart may still be running.
func (g *groupModel) enterOrderly(first modelMessage) (exit func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	call := orderlyCall{first.broker, first.queue, g.restarts[first.broker]}
	if g.calls[call] {
		g.t.Errorf("the orderly call for message %v overlaps another in its queue", first)
	}
	g.calls[call] = true
	if previous := (modelMessage{first.broker, first.queue, first.offset - 1}); first.offset > 0 && !g.consumed["orderly"][previous] {
		g.skipped[previous] = true
	}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.calls, call)
	}
}

// handle consumes a batch up to its first failure.
func (g *groupModel) handle(ctx context.Context, group string, ms []*client.Message) error {
	for i, m := range ms {
		time.Sleep(time.Duration(g.roll(400)) * time.Millisecond)
		failed := ms[i:]
		if group == "orderly" {
			failed = failed[:1] // the rest is repeated
		}
		switch outcome := g.roll(100); {
		case outcome < 8:
			return client.Partial(errNotNow, failed...)
		case outcome < 11:
			return client.Partial(client.ErrDeadLetter, failed...)
		case outcome < 14:
			return errNotNow
		case outcome < 16:
			panic("a bug")
		case outcome < 17:
			time.Sleep(modelStall) // ignores ctx
		case outcome < 19:
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(modelStall):
			}
		}
		g.record(g.consumed[group], m)
	}
	return nil
}

// poll consumes until the consumer is closed, and sometimes abandons a poll by seeking back.
func (g *groupModel) poll(consumer *client.PullConsumer) {
	for {
		records, err := consumer.Poll(context.Background())
		if err != nil {
			if !errors.Is(err, client.ErrClosed) {
				g.t.Errorf("the pull consumer stopped: %v", err)
			}
			return
		}
		time.Sleep(time.Duration(g.roll(1500)) * time.Millisecond)
		if g.roll(5) == 0 {
			// Seek fails if the queue has moved or the consumer is closed. The records must then come again too.
			_ = consumer.Seek(records[0].Queue, records[0].QueueOffset)
			continue
		}
		for _, r := range records {
			g.record(g.consumed["pull"], r.Message)
		}
		if g.roll(5) == 0 {
			_ = consumer.Commit(context.Background()) // fails during an outage
		}
	}
}

// finish waits until the groups have caught up, and checks the result.
func (g *groupModel) finish() {
	for _, group := range modelGroups {
		g.join(group)
		o := client.ConsumerOptions{
			Group: "dead-" + group, Subscriptions: []client.Subscription{{Topic: "%DLQ%" + group}}, FromWhere: client.FromFirst,
		}
		_, err := g.c.Consume(g.t.Context(), o, func(_ context.Context, m *client.Message) error {
			g.record(g.dead[group], m)
			return nil
		})
		mustSucceed(g.t, err)
	}
	for deadline := time.Now().Add(15 * time.Minute); len(g.missing()) > 0 && time.Now().Before(deadline); {
		time.Sleep(time.Second)
	}
	if missing := g.missing(); len(missing) > 0 {
		g.t.Errorf("neither consumed nor dead letters (group, broker, queue, offset): %q", missing)
	}
	for _, group := range modelGroups {
		for _, m := range g.members[group] {
			g.leave(m)
		}
	}
	g.running.Wait()
	pass(5 * modelStall) // handlers that Close did not wait for
}

func (g *groupModel) missing() (missing []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, group := range modelGroups {
		for broker, queues := range g.sent {
			for queue, count := range queues {
				for offset := range count {
					id := modelMessage{broker, queue, offset}
					consumed := g.consumed[group][id] && (group != "orderly" || !g.skipped[id])
					if !consumed && !g.dead[group][id] {
						missing = append(missing, fmt.Sprint(group, " ", id))
					}
				}
			}
		}
	}
	return missing
}
