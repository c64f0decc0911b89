package client_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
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

var errNotNow = errors.New("not now")

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func reject(cluster *clienttest.Cluster, request protocol.RequestCode, code protocol.ResponseCode, remark string) {
	cluster.Control(request, func(clienttest.Request) clienttest.Verdict { return clienttest.Refuse(code, remark) })
}

// pass lets virtual time go by, and waits for what was due at its end.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

func groupOptions() client.ConsumerOptions {
	return client.ConsumerOptions{Group: "group", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromFirst}
}

// deliveries records the bodies that a consumer's handler was called with.
type deliveries struct {
	consumer *client.Consumer
	handler  client.Handler

	mu     sync.Mutex
	bodies []string
}

func (d *deliveries) handle(ctx context.Context, m *client.Message) error {
	d.mu.Lock()
	d.bodies = append(d.bodies, string(m.Body))
	d.mu.Unlock()
	if d.handler == nil {
		return nil
	}
	return d.handler(ctx, m)
}

func (d *deliveries) list() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.bodies)
}

// expect compares the deliveries in any order.
func (d *deliveries) expect(t *testing.T, want ...string) {
	t.Helper()
	if got := slices.Sorted(slices.Values(d.list())); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func consume(t *testing.T, c *client.Client, o client.ConsumerOptions, handler client.Handler) *deliveries {
	t.Helper()
	d := &deliveries{handler: handler}
	var err error
	d.consumer, err = c.Consume(t.Context(), o, d.handle)
	mustSucceed(t, err)
	return d
}

func expectCommitted(t *testing.T, cluster *clienttest.Cluster, queue int32, want int64) {
	t.Helper()
	if got := cluster.Broker("broker-a").Offset("group", "orders", queue); got != want {
		t.Errorf("queue %d is committed at %d, want %d", queue, got, want)
	}
}

func failOn(body string) client.Handler {
	return func(_ context.Context, m *client.Message) error {
		if string(m.Body) == body {
			return errNotNow
		}
		return nil
	}
}

func TestFlowControlBoundsWhatIsPulled(t *testing.T) {
	for name, tt := range map[string]struct {
		limit    func(*client.ConsumerOptions)
		blockAll bool
		most     int64
	}{
		"count": {func(o *client.ConsumerOptions) { o.MaxQueueMessages = 10 }, true, 20},
		"size":  {func(o *client.ConsumerOptions) { o.MaxBytes = 100 }, false, 256},
		"span":  {func(o *client.ConsumerOptions) { o.MaxSpan = 30 }, false, 60},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster, c, p := consuming(t, 1, 1)
				fill(t, p, 0, 600)
				var highest atomic.Int64
				cluster.Control(protocol.PullMessage, func(r clienttest.Request) clienttest.Verdict {
					var h protocol.PullMessageRequest
					if r.Command.DecodeHeader(&h) == nil && string(h.Topic) == "orders" {
						highest.Store(h.QueueOffset)
					}
					return clienttest.Verdict{}
				})
				o, release := groupOptions(), make(chan struct{})
				tt.limit(&o)
				got := consume(t, c, o, func(_ context.Context, m *client.Message) error {
					if tt.blockAll || m.QueueOffset == 0 {
						<-release
					}
					return nil
				})
				pass(time.Minute)
				if highest.Load() > tt.most {
					t.Errorf("pulled up to offset %d, want at most %d", highest.Load(), tt.most)
				}
				expectCommitted(t, cluster, 0, 0)
				close(release)
				pass(2 * time.Second)
				if n := len(got.list()); n != 600 {
					t.Errorf("got %d deliveries, want 600", n)
				}
				expectCommitted(t, cluster, 0, 600)
			})
		})
	}
}

func TestConcurrencyIsReachedAndNotExceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 50)
		o := groupOptions()
		o.Concurrency = 7
		got := consume(t, c, o, func(context.Context, *client.Message) error { time.Sleep(time.Second); return nil })
		pass(2500 * time.Millisecond)
		if n := len(got.list()); n != 21 {
			t.Errorf("%d handlers started in three turns, want 21", n)
		}
	})
}

func TestMessageIsKeptWhileTheBrokerCannotTakeItBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 3)
		reject(cluster, protocol.ConsumerSendMsgBack, protocol.ServiceNotAvailable, "disk full")
		got := consume(t, c, groupOptions(), failOn("0001"))
		pass(5 * time.Second) // retries after 1 s and 2 s more
		got.expect(t, "0000", "0001", "0001", "0001", "0002")
		expectCommitted(t, cluster, 0, 1)
		reject(cluster, protocol.ConsumerSendMsgBack, protocol.Success, "")
		pass(5 * time.Second)
		expectCommitted(t, cluster, 0, 3)
	})
}

func TestExpiredMessageIsSentBackAsACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		_, err := p.Send(t.Context(), client.NewMessage("orders", []byte("a"), client.WithID("id"), client.WithTag("new")))
		mustSucceed(t, err)
		reject(cluster, protocol.ConsumerSendMsgBack, protocol.SystemError, "look message by offset failed")
		var again atomic.Pointer[client.Message]
		consume(t, c, groupOptions(), func(_ context.Context, m *client.Message) error {
			if m.ReconsumeTimes == 0 {
				return errNotNow
			}
			again.Store(m)
			return nil
		})
		pass(2 * time.Second)
		copies := cluster.Broker("broker-a").Messages("%RETRY%group", 0)
		if len(copies) != 1 || !strings.Contains(string(copies[0].Properties), "DELAY\x013") {
			t.Fatalf("the retry topic has %+v", copies)
		}
		if m := again.Load(); m == nil || m.Topic != "orders" || m.ID() != "id" || m.Tag() != "new" || string(m.Body) != "a" {
			t.Errorf("the retry is %+v", m)
		}
		expectCommitted(t, cluster, 0, 1)
	})
}

func TestPartialCountsOnlyWhenItIsUnambiguous(t *testing.T) {
	for name, tt := range map[string]struct {
		result   func(ms []*client.Message) error
		sentBack int
	}{
		"one":    {func(ms []*client.Message) error { return client.Partial(errNotNow, ms[1]) }, 1},
		"none":   {func([]*client.Message) error { return client.Partial(errNotNow) }, 0},
		"sorted": {func(ms []*client.Message) error { slices.Reverse(ms); return client.Partial(nil, ms[:2]...) }, 2},
		"copy":   {func(ms []*client.Message) error { return client.Partial(errNotNow, ms[1].Clone()) }, 3},
		"joined": {func(ms []*client.Message) error { return errors.Join(client.Partial(errNotNow, ms[1]), errNotNow) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster, c, p := consuming(t, 1, 1)
				fill(t, p, 0, 3)
				reject(cluster, protocol.ConsumerSendMsgBack, protocol.Success, "")
				_, err := c.ConsumeBatches(t.Context(), groupOptions(), func(_ context.Context, ms []*client.Message) error { return tt.result(ms) })
				mustSucceed(t, err)
				pass(2 * time.Second)
				if n := cluster.Requests(protocol.ConsumerSendMsgBack); n != tt.sentBack {
					t.Errorf("%d messages were sent back, want %d", n, tt.sentBack)
				}
				expectCommitted(t, cluster, 0, 3)
			})
		})
	}
}

func TestDenialStopsARunningConsumerOnlyWhenItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		got := consume(t, c, groupOptions(), nil)
		reject(cluster, protocol.GetConsumerListByGroup, protocol.NoPermission, "no")
		pass(50 * time.Second)
		cluster.Control(protocol.GetConsumerListByGroup, nil)
		pass(time.Minute)
		fill(t, p, 0, 1)
		synctest.Wait()
		got.expect(t, "0000")

		reject(cluster, protocol.GetConsumerListByGroup, protocol.NoPermission, "no")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		if err := got.consumer.Wait(ctx); !errors.Is(err, client.ErrDenied) {
			t.Errorf("got %v, want ErrDenied", err)
		}
	})
}

func TestPushConsumerReturnsADenial(t *testing.T) {
	for _, request := range []protocol.RequestCode{protocol.GetRouteInfoByTopic, protocol.Heartbeat, protocol.QueryConsumerOffset} {
		synctest.Test(t, func(t *testing.T) {
			cluster, c, _ := consuming(t, 1, 1)
			reject(cluster, request, protocol.NoPermission, "no")
			push, err := client.NewPushConsumer(c, pushOptions(new(inbox).listen))
			mustSucceed(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := push.Run(ctx); !errors.Is(err, client.ErrDenied) {
				t.Errorf("%s: got %v, want ErrDenied", request, err)
			}
		})
	}
}

func TestMissingGroupIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, _ := consuming(t, 1, 1)
		reject(cluster, protocol.Heartbeat, protocol.Success, "")
		reject(cluster, protocol.PullMessage, protocol.SubscriptionGroupNotExist, "no such group")
		if _, err := c.Consume(t.Context(), groupOptions(), new(deliveries).handle); !errors.Is(err, client.ErrGroupNotFound) {
			t.Errorf("got %v, want ErrGroupNotFound", err)
		}
	})
}

func TestMissingTopicIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, _ := consuming(t, 1, 1)
		cluster.Broker("broker-a").DeleteTopic("orders")
		log := new(fixture.Log)
		c, _ := start(t, cluster, client.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		consume(t, c, groupOptions(), nil)
		pass(time.Minute)
		cluster.Broker("broker-a").CreateTopic("orders", 1)
		pass(time.Minute)
		if text := log.String(); strings.Count(text, "the topic does not exist; waiting") != 1 || strings.Count(text, "queues assigned") != 1 {
			t.Errorf("want one line for each change:\n%s", text)
		}
	})
}

func TestConsumerRegistersAndCommitsAgainAfterABrokerCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		broker := cluster.Broker("broker-a")
		fill(t, p, 0, 3)
		consume(t, c, groupOptions(), nil)
		pass(2 * time.Second)
		queues, err := c.Queues(t.Context(), "orders")
		mustSucceed(t, err)
		mustSucceed(t, c.CommitOffset(t.Context(), "group", queues[0], 0)) // the crash loses the last commit
		broker.Stop()
		pass(2 * time.Second)
		broker.Restart()
		pass(3 * time.Second)
		expectCommitted(t, cluster, 0, 3)
		if members := broker.Members("group"); len(members) != 1 {
			t.Errorf("the group has %v", members)
		}
	})
}

func TestConsumerOptionsAreChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := consuming(t, 1, 1)
		for want, change := range map[string]func(*client.ConsumerOptions){
			"group is blank":       func(o *client.ConsumerOptions) { o.Group = "" },
			"one subscription":     func(o *client.ConsumerOptions) { o.Subscriptions = nil },
			"two subscriptions":    func(o *client.ConsumerOptions) { o.Subscriptions = slices.Repeat(o.Subscriptions, 2) },
			"either Tags or SQL":   func(o *client.ConsumerOptions) { o.Subscriptions[0].Tags, o.Subscriptions[0].SQL = "a", "b > 1" },
			"OffsetFile":           func(o *client.ConsumerOptions) { o.Broadcast = true },
			"needs FromTime":       func(o *client.ConsumerOptions) { o.FromWhere = client.FromTimestamp },
			"exclude each other":   func(o *client.ConsumerOptions) { o.FromTime = time.Now() },
			"MaxSpan is negative":  func(o *client.ConsumerOptions) { o.MaxSpan = -1 },
			"needs ConsumeBatches": func(o *client.ConsumerOptions) { o.BatchSize = 2 },
			"need NewPullConsumer": func(o *client.ConsumerOptions) { o.ManualCommit = true },
		} {
			o := groupOptions()
			change(&o)
			if _, err := c.Consume(t.Context(), o, new(deliveries).handle); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	})
}
