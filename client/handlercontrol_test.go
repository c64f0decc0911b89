package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// handlerModes return the options of each kind of handler consumer.
var handlerModes = map[string]func(*testing.T, *clienttest.Cluster) client.ConsumerOptions{
	"concurrent": func(*testing.T, *clienttest.Cluster) client.ConsumerOptions { return groupOptions() },
	"orderly": func(_ *testing.T, cluster *clienttest.Cluster) client.ConsumerOptions {
		newLockTable(cluster)
		return orderlyOptions()
	},
	"broadcast": func(t *testing.T, _ *clienttest.Cluster) client.ConsumerOptions {
		o := groupOptions()
		o.Broadcast, o.OffsetFile = true, t.TempDir()+"/offsets"
		return o
	},
}

// inEachMode runs a test on a queue with one message. clienttest takes no message back, so all retries are local.
func inEachMode(t *testing.T, test func(*testing.T, *client.Client, client.ConsumerOptions, *fixture.Log)) {
	for name, options := range handlerModes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster, _, p := consuming(t, 1, 1)
				fill(t, p, 0, 1)
				o, log := options(t, cluster), new(fixture.Log)
				c, _ := start(t, cluster, client.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
				test(t, c, o, log)
			})
		})
	}
}

const stuckWarning = "handler has not returned"

func TestStuckHandlerIsReportedWithGrowingPauses(t *testing.T) {
	inEachMode(t, func(t *testing.T, c *client.Client, o client.ConsumerOptions, log *fixture.Log) {
		release := make(chan struct{})
		got := consume(t, c, o, func(context.Context, *client.Message) error { <-release; return nil })
		for _, step := range []struct{ seconds, warnings int }{{29, 0}, {7, 1}, {20, 1}, {20, 2}} {
			if pass(time.Duration(step.seconds) * time.Second); strings.Count(log.String(), stuckWarning) != step.warnings {
				t.Errorf("want %d warnings:\n%s", step.warnings, log)
			}
		}
		if s := got.consumer.Stats(); s.Running != 1 || s.LongestCall != 76*time.Second || s.Queues[len(s.Queues)-1].Lag != 1 {
			t.Errorf("got %+v", s)
		}
		close(release)
		if pass(5 * time.Minute); strings.Count(log.String(), stuckWarning) != 2 || got.consumer.Stats().Running != 0 {
			t.Errorf("after the call has returned:\n%s", log)
		}
	})
}

func TestHandlerTimeoutFailsTheCall(t *testing.T) {
	inEachMode(t, func(t *testing.T, c *client.Client, o client.ConsumerOptions, log *fixture.Log) {
		o.HandlerTimeout = time.Minute
		got := consume(t, c, o, func(ctx context.Context, m *client.Message) error {
			if m.ReconsumeTimes == 0 {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		pass(62 * time.Second)
		s := got.consumer.Stats()
		if s.Failed != 1 || s.Consumed != 1 || s.HandlerTime != time.Minute || strings.Contains(log.String(), stuckWarning) {
			t.Errorf("got %+v and the log:\n%s", s, log)
		}
	})
}

func TestHandlerThatIgnoresItsTimeoutIsReported(t *testing.T) {
	inEachMode(t, func(t *testing.T, c *client.Client, o client.ConsumerOptions, log *fixture.Log) {
		o.HandlerTimeout = time.Second
		got := consume(t, c, o, func(context.Context, *client.Message) error { time.Sleep(8 * time.Second); return nil })
		if pass(time.Minute); len(got.list()) != 1 || !strings.Contains(log.String(), stuckWarning) {
			t.Errorf("got %q and the log:\n%s", got.list(), log)
		}
	})
}

func TestRetryAfterDelaysALocalRetry(t *testing.T) {
	inEachMode(t, func(t *testing.T, c *client.Client, o client.ConsumerOptions, _ *fixture.Log) {
		got := consume(t, c, o, func(_ context.Context, m *client.Message) error {
			return fmt.Errorf("wrapped: %w", client.Partial(client.RetryAfter(errNotNow, 40*time.Second), m))
		})
		pass(39 * time.Second)
		got.expect(t, "0000")
		pass(2 * time.Second)
		got.expect(t, "0000", "0000")
	})
}

func TestRetryAfterNamesADelayLevelForOtherBrokers(t *testing.T) {
	for delay, want := range map[time.Duration]int32{0: 1, time.Second: 1, 6 * time.Second: 3, time.Minute: 5, 48 * time.Hour: 18} {
		synctest.Test(t, func(t *testing.T) {
			cluster, c, p := consuming(t, 1, 1)
			fill(t, p, 0, 1)
			levels := make(chan int32, 1)
			cluster.Control(protocol.ConsumerSendMsgBack, func(r clienttest.Request) clienttest.Verdict {
				var h protocol.ConsumerSendMsgBackRequest
				mustSucceed(t, r.Command.DecodeHeader(&h))
				levels <- h.DelayLevel
				return clienttest.Refuse(protocol.Success, "")
			})
			consume(t, c, groupOptions(), func(context.Context, *client.Message) error { return client.RetryAfter(nil, delay) })
			if got := <-levels; got != want {
				t.Errorf("%v: got level %d, want %d", delay, got, want)
			}
		})
	}
}

func TestSyncCommitPrecedesTheNextDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 5)
		o := handlerModes["orderly"](t, cluster)
		o.SyncCommit, o.CommitInterval = true, time.Hour
		got := consume(t, c, o, func(_ context.Context, m *client.Message) error {
			if m.QueueOffset > 0 {
				expectCommitted(t, cluster, 0, m.QueueOffset)
			}
			return nil
		})
		pass(time.Second)
		expectCommitted(t, cluster, 0, 5)

		o.Orderly, o.BatchSize = false, 2
		mustSucceed(t, got.consumer.Close())
		fill(t, p, 5, 10)
		consumer, err := c.NewPullConsumer(t.Context(), o)
		mustSucceed(t, err)
		for range 3 {
			records, err := consumer.Poll(t.Context())
			mustSucceed(t, err)
			if committed := cluster.Broker("broker-a").Offset("group", "orders", 0); committed != records[0].QueueOffset {
				t.Errorf("offset %d is polled while %d is committed", records[0].QueueOffset, committed)
			}
		}
	})
}

func TestCommitRecordsCommitsNoLaterRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 10)
		o := groupOptions()
		o.ManualCommit, o.BatchSize = true, 4
		consumer, err := c.NewPullConsumer(t.Context(), o)
		mustSucceed(t, err)
		var records []client.Record
		poll := func() {
			more, err := consumer.Poll(t.Context())
			mustSucceed(t, err)
			records = append(records, more...)
		}
		commit := func(want int64, records ...client.Record) {
			t.Helper()
			mustSucceed(t, consumer.CommitRecords(t.Context(), records...))
			expectCommitted(t, cluster, 0, want)
		}
		poll()
		poll()
		commit(2, records[1], records[0])
		commit(2, records[0])
		commit(8, records[7])
		mustSucceed(t, consumer.Seek(records[0].Queue, 0))
		poll()
		commit(0, records[6]) // polled before the seek, and not since
		mustSucceed(t, consumer.Close())
		if err := consumer.CommitRecords(t.Context(), records[8]); !errors.Is(err, client.ErrNotAssigned) {
			t.Errorf("after Close: got %v", err)
		}
	})
}

// An eventLog keeps the order of callbacks and deliveries.
type eventLog struct {
	mu     sync.Mutex
	events []string
}

func (l *eventLog) add(event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, event)
}

func (l *eventLog) expect(t *testing.T, want ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.events, want) {
		t.Errorf("got %q, want %q", l.events, want)
	}
}

// after returns a callback that takes d and then logs an event. It ignores the retry topic.
func (l *eventLog) after(d time.Duration, event string) func(context.Context, client.Queue) {
	return func(ctx context.Context, q client.Queue) {
		if q.Topic == "orders" && wake.Sleep(ctx, d) {
			l.add(event)
		}
	}
}

func TestRebalanceCallbacksEncloseDeliveries(t *testing.T) {
	inEachMode(t, func(t *testing.T, c *client.Client, o client.ConsumerOptions, _ *fixture.Log) {
		var log eventLog
		o.OnAssigned, o.OnRevoked = log.after(2*time.Second, "assigned"), log.after(2*time.Second, "revoked")
		got := consume(t, c, o, func(context.Context, *client.Message) error {
			log.add("called")
			time.Sleep(2 * time.Second)
			log.add("returned")
			return nil
		})
		pass(3 * time.Second)
		mustSucceed(t, got.consumer.Close())
		log.expect(t, "assigned", "called", "returned", "revoked")
	})
}

func TestNextOrderlyOwnerWaitsForOnRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, _ := consuming(t, 1, 1)
		var log eventLog
		o := handlerModes["orderly"](t, cluster)
		for _, name := range []string{"b", "a"} {
			o.OnAssigned, o.OnRevoked = log.after(0, name+" assigned"), log.after(2*time.Second, name+" revoked")
			c, _ := start(t, cluster, client.Options{InstanceName: name})
			consume(t, c, o, nil)
			pass(30 * time.Second)
		}
		log.expect(t, "b assigned", "b revoked", "a assigned")
	})
}

func TestRebalanceCallbacksMayUseTheirPullConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 10)
		var consumer *client.PullConsumer
		var records []client.Record
		o := groupOptions()
		o.ManualCommit = true
		o.OnAssigned = func(_ context.Context, q client.Queue) { mustSucceed(t, consumer.Seek(q, 6)) }
		o.OnRevoked = func(ctx context.Context, _ client.Queue) { mustSucceed(t, consumer.CommitRecords(ctx, records[0])) }
		consumer, err := c.NewPullConsumer(t.Context(), o)
		mustSucceed(t, err)
		records, err = consumer.Poll(t.Context())
		mustSucceed(t, errors.Join(err, consumer.Close()))
		expectCommitted(t, cluster, 0, 7)
	})
}

func TestFaultyRebalanceCallbacksAreReported(t *testing.T) {
	inEachMode(t, func(t *testing.T, c *client.Client, o client.ConsumerOptions, log *fixture.Log) {
		release := make(chan struct{})
		o.OnAssigned = func(context.Context, client.Queue) { panic("no state") }
		o.OnRevoked = func(context.Context, client.Queue) { <-release }
		got := consume(t, c, o, nil)
		pass(time.Second)
		got.expect(t, "0000")
		if err := got.consumer.Close(); err == nil {
			t.Error("Close does not report the callback that has not returned")
		}
		pass(time.Minute)
		close(release)
		if pass(time.Second); !strings.Contains(log.String(), "callback panicked") || !strings.Contains(log.String(), "callback has not returned") {
			t.Errorf("got the log:\n%s", log)
		}
	})
}

func TestProducerStatsCountEachMessageOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, p := consuming(t, 1, 1)
		ctx, m := t.Context(), textMessage("orders", "body")
		fill(t, p, 0, 1)
		_, err := p.SendAll(ctx, m, m)
		mustSucceed(t, errors.Join(err, p.SendOneWay(ctx, m), p.SendAsync(ctx, m, nil), p.Flush(ctx)))
		if _, err := p.Send(ctx, textMessage("orders", "")); err == nil {
			t.Error("an empty body was sent")
		}
		if synctest.Wait(); p.Stats() != (client.ProducerStats{Sent: 5, Failed: 1}) {
			t.Errorf("got %+v", p.Stats())
		}
	})
}

func TestCarrierReplacesAndListsApplicationProperties(t *testing.T) {
	original := client.NewMessage("orders", []byte("body"), client.WithTag("paid"), client.WithProperty("traceparent", "old"))
	carrier := client.Carrier{Message: new(*original)}
	carrier.Set("traceparent", "new")
	carrier.Set("tracestate", "")
	if got, keys := carrier.Get("traceparent"), carrier.Keys(); got != "new" || !slices.Equal(keys, []string{"traceparent"}) {
		t.Errorf("got %q and the keys %q", got, keys)
	}
	if got, _ := original.Property("traceparent"); got != "old" {
		t.Errorf("the original has %q", got)
	}
}
