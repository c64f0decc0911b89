package client_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/protocol"
)

// lockTable gives a mock cluster the queue locks of a broker, which expire after a minute.
type lockTable struct {
	mu      sync.Mutex
	holders map[client.Queue]string
	expiry  map[client.Queue]time.Time
	silent  bool
}

func newLockTable(cluster *clienttest.Cluster) *lockTable {
	l := &lockTable{holders: make(map[client.Queue]string), expiry: make(map[client.Queue]time.Time)}
	cluster.Control(protocol.LockBatchMQ, l.serve)
	cluster.Control(protocol.UnlockBatchMQ, l.serve)
	return l
}

func (l *lockTable) serve(r clienttest.Request) clienttest.Verdict {
	l.mu.Lock()
	defer l.mu.Unlock()
	var request protocol.LockBatchRequest
	if l.silent || protocol.Unmarshal(r.Command.Body, &request) != nil {
		return clienttest.Verdict{Ignore: true}
	}
	var granted protocol.LockBatchResponse
	for _, q := range request.MQSet {
		switch {
		case l.holders[q] != request.ClientID && time.Now().Before(l.expiry[q]):
		case r.Command.RequestCode() == protocol.UnlockBatchMQ:
			delete(l.expiry, q)
		default:
			l.holders[q], l.expiry[q] = request.ClientID, time.Now().Add(time.Minute)
			granted.LockOKMQSet = append(granted.LockOKMQSet, q)
		}
	}
	resp, _ := protocol.NewJSONResponse(nil, granted)
	return clienttest.Verdict{Answer: resp}
}

func (l *lockTable) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func orderlyOptions() client.ConsumerOptions {
	o := groupOptions()
	o.Orderly = true
	return o
}

// revokeDuringACall starts a member whose handler blocks until release is closed, and then one that gets its queue.
func revokeDuringACall(t *testing.T, cluster *clienttest.Cluster) (old, next *deliveries, release chan struct{}) {
	t.Helper()
	release = make(chan struct{})
	second, _ := start(t, cluster, client.Options{InstanceName: "b"})
	old = consume(t, second, orderlyOptions(), func(context.Context, *client.Message) error { <-release; return nil })
	synctest.Wait()
	first, _ := start(t, cluster, client.Options{InstanceName: "a"})
	return old, consume(t, first, orderlyOptions(), nil), release
}

func TestLockIsKeptUntilTheHandlerOfARevokedQueueReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, p := consuming(t, 1, 1)
		newLockTable(cluster)
		fill(t, p, 0, 3)
		old, next, release := revokeDuringACall(t, cluster)
		pass(5 * time.Minute)
		next.expect(t)
		close(release)
		pass(2 * time.Second)
		old.expect(t, "0000")
		next.expect(t, "0001", "0002")
	})
}

func TestQueueThatMovesDuringAFailOverIsUnlockedAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, p := consuming(t, 1, 1)
		locks := newLockTable(cluster)
		fill(t, p, 0, 2)
		old, next, release := revokeDuringACall(t, cluster)
		pass(time.Second)
		locks.change(func() { locks.silent = true })
		close(release)
		pass(5 * time.Second)
		locks.change(func() { locks.silent = false })
		pass(10 * time.Second)
		old.expect(t, "0000")
		next.expect(t, "0001")
	})
}

func TestLostLockInterruptsTheHandlerAndCommitsNothing(t *testing.T) {
	for name, lose := range map[string]func(*lockTable){
		"renewal fails": func(l *lockTable) { l.silent = true },
		"taken over": func(l *lockTable) {
			for q := range l.holders {
				l.holders[q] = "another"
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster, c, p := consuming(t, 1, 1)
				locks := newLockTable(cluster)
				fill(t, p, 0, 2)
				var interrupted atomic.Bool
				got := consume(t, c, orderlyOptions(), func(ctx context.Context, _ *client.Message) error {
					if !interrupted.Load() {
						<-ctx.Done()
						interrupted.Store(true)
					}
					return nil
				})
				pass(2 * time.Second)
				locks.change(func() { lose(locks) })
				pass(40 * time.Second) // the broker's lock lasts for 60 s
				if !interrupted.Load() {
					t.Error("the handler still runs")
				}
				got.expect(t, "0000")
				expectCommitted(t, cluster, 0, 0)
				locks.change(func() { locks.silent = false })
				pass(time.Minute)
				got.expect(t, "0000", "0000", "0001")
			})
		})
	}
}

func TestBusyOrSuspendedQueueDoesNotKeepTheWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 3)
		newLockTable(cluster)
		fill(t, p, 0, 30)
		o := orderlyOptions()
		o.Concurrency, o.RetryInterval = 1, time.Hour
		var turns []int32
		got := consume(t, c, o, func(_ context.Context, m *client.Message) error {
			time.Sleep(time.Second)
			if m.QueueID == 0 {
				return errNotNow
			}
			turns = append(turns, m.QueueID)
			return nil
		})
		pass(time.Minute)
		mustSucceed(t, got.consumer.Close())
		if len(slices.Compact(slices.Clone(turns))) != 20 {
			t.Errorf("the queues took these turns: %v", turns)
		}
	})
}

func TestResetFreesABlockedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		newLockTable(cluster)
		fill(t, p, 0, 6)
		o := orderlyOptions()
		o.MaxQueueMessages, o.RetryInterval = 2, time.Hour
		got := consume(t, c, o, failOn("0000"))
		pass(time.Minute)
		var told atomic.Bool
		cluster.Control(protocol.PullMessage, func(r clienttest.Request) clienttest.Verdict {
			if topic, _ := r.Command.Fields.Get("topic"); string(topic) != "orders" || told.Swap(true) {
				return clienttest.Verdict{}
			}
			moved := &protocol.PullMessageResponse{NextBeginOffset: 4, MaxOffset: 6}
			return clienttest.Verdict{Answer: protocol.NewResponse(protocol.PullOffsetMoved, "OFFSET_RESET", moved, nil)}
		})
		pass(10 * time.Second)
		got.expect(t, "0000", "0004", "0005")
		expectCommitted(t, cluster, 0, 6)
	})
}

func TestCachedMessagesOutliveTheirExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		newLockTable(cluster)
		fill(t, p, 0, 6)
		o, release := orderlyOptions(), make(chan struct{})
		o.MaxQueueMessages = 2
		got := consume(t, c, o, func(context.Context, *client.Message) error { <-release; return nil })
		synctest.Wait()
		cluster.Broker("broker-a").Expire("orders", 0, 5)
		pass(time.Minute)
		close(release)
		pass(10 * time.Second)
		got.expect(t, "0000", "0001", "0005")
	})
}
