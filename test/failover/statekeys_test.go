//go:build failover

package failover

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

// connectToSite returns an SDK client with default settings on the client host of a group.
func connectToSite(t *testing.T, g *cluster.Group) *client.Client {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	c, err := client.Connect(t.Context(), client.Options{NameServers: g.NameServers, Network: g.Client, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A keyedID identifies a message by its ordering key and its number within that key.
type keyedID struct {
	key    string
	number int
}

func keyedIDOf(m *client.Message) keyedID {
	text, _ := m.Property("number")
	number, _ := strconv.Atoi(text)
	return keyedID{m.OrderingKey(), number}
}

// A keyedLoad sends numbered messages with ordering keys. It never repeats one, so every duplicate is a server's.
type keyedLoad struct {
	t        *testing.T
	topic    string
	producer *client.Producer

	mu    sync.Mutex
	sent  map[string]int // by key
	acked map[keyedID]bool
}

func newKeyedLoad(t *testing.T, c *client.Client, topic string) *keyedLoad {
	t.Helper()
	p, err := c.NewProducer(client.ProducerOptions{Group: "keyed", Retries: -1})
	if err != nil {
		t.Fatal(err)
	}
	return &keyedLoad{t: t, topic: topic, producer: p, sent: map[string]int{}, acked: map[keyedID]bool{}}
}

// start sends incompressible bodies for count keys with a prefix, one message of a key at a time, until stop is called.
func (l *keyedLoad) start(prefix string, count, size int, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var senders sync.WaitGroup
	for i := range count {
		senders.Go(func() {
			for wake.Sleep(ctx, pause) {
				if !l.send(fmt.Sprint(prefix, i), size) {
					wake.Sleep(ctx, 50*time.Millisecond)
				}
			}
		})
	}
	stop = func() { cancel(); senders.Wait() }
	l.t.Cleanup(stop)
	return stop
}

func (l *keyedLoad) send(key string, size int) (acknowledged bool) {
	l.mu.Lock()
	l.sent[key]++
	id := keyedID{key, l.sent[key]}
	l.mu.Unlock()
	body := make([]byte, size)
	_, _ = rand.Read(body) // never fails
	m := client.NewMessage(l.topic, body, client.WithOrderingKey(key), client.WithProperty("number", strconv.Itoa(id.number)))
	if _, err := l.producer.Send(l.t.Context(), m); err != nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked[id] = true
	return true
}

func (l *keyedLoad) acknowledged() map[keyedID]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.acked)
}

// awaitMore waits for n further acknowledgements.
func (l *keyedLoad) awaitMore(n int) {
	l.t.Helper()
	want := len(l.acknowledged()) + n
	cluster.Await(l.t, "acknowledgements", func() error {
		if have := len(l.acknowledged()); have < want {
			return fmt.Errorf("%d of %d", have, want)
		}
		return nil
	})
}

// check demands that ids have every acknowledged message, in the order of its key, and no message twice.
func (l *keyedLoad) check(who string, ids []keyedID) {
	l.t.Helper()
	missing, seen, last := l.acknowledged(), map[keyedID]bool{}, map[string]int{}
	for _, id := range ids {
		switch {
		case seen[id]:
			l.t.Fatalf("%s: %v came twice", who, id)
		case !missing[id]: // its send failed, so it may have been stored after the next one
		case id.number < last[id.key]:
			l.t.Fatalf("%s: %v came after number %d", who, id, last[id.key])
		default:
			last[id.key] = id.number
		}
		seen[id] = true
		delete(missing, id)
	}
	if len(missing) > 0 {
		l.t.Fatalf("%s: %d acknowledged messages are missing: %.200s", who, len(missing), fmt.Sprint(missing))
	}
	l.t.Logf("%s: %d messages of %d keys, each once and in order", who, len(ids), len(last))
}

// A topicReader reads all queues of a topic from the master, and keeps what it has read.
type topicReader struct {
	t        *testing.T
	client   *client.Client
	topic    string
	next     map[client.Queue]int64
	messages []*client.Message // in order within each queue
}

func newTopicReader(t *testing.T, c *client.Client, topic string) *topicReader {
	return &topicReader{t: t, client: c, topic: topic, next: map[client.Queue]int64{}}
}

// await reads until check returns nil.
func (r *topicReader) await(what string, check func() error) {
	r.t.Helper()
	cluster.Await(r.t, what, func() error {
		if err := r.readOn(r.t.Context()); err != nil {
			return err
		}
		return check()
	})
}

// awaitCount reads until there are at least n messages.
func (r *topicReader) awaitCount(n int) {
	r.t.Helper()
	r.await("messages in "+r.topic, func() error {
		if len(r.messages) < n {
			return fmt.Errorf("%d of %d", len(r.messages), n)
		}
		return nil
	})
}

// awaitGrowth waits for a message that was not stored before the call.
func (r *topicReader) awaitGrowth() {
	r.t.Helper()
	r.awaitCount(0)
	r.awaitCount(len(r.messages) + 1)
}

func (r *topicReader) readOn(ctx context.Context) error {
	if _, err := r.client.RefreshRoute(ctx, r.topic); err != nil {
		return err
	}
	queues, err := r.client.Queues(ctx, r.topic)
	for _, q := range queues {
		for {
			result, err := r.client.Pull(ctx, client.PullRequest{Queue: q, Group: "reader", Offset: r.next[q], Max: 1024})
			if err != nil {
				return err
			}
			if result.Status != client.PullFound {
				break
			}
			r.next[q], r.messages = result.Next, append(r.messages, result.Messages...)
		}
	}
	return err
}

func keyedIDs(messages []*client.Message) (ids []keyedID) {
	for _, m := range messages {
		ids = append(ids, keyedIDOf(m))
	}
	return ids
}

// runStep logs a step of a scenario with its duration, and ends the test if it has failed.
func runStep(t *testing.T, name string, run func()) {
	t.Helper()
	t.Log(name)
	began := time.Now()
	if run(); t.Failed() {
		t.FailNow()
	}
	t.Logf("took %v", time.Since(began).Round(time.Millisecond))
}
