package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// controlSends lets f judge single and batch sends.
func controlSends(cluster *clienttest.Cluster, f func(clienttest.Request) clienttest.Verdict) {
	cluster.Control(protocol.SendMessageV2, f)
	cluster.Control(protocol.SendBatchMessage, f)
}

// holdSends keeps all sends waiting at the brokers until release is called. then judges them afterwards.
func holdSends(cluster *clienttest.Cluster, then func(clienttest.Request) clienttest.Verdict) (release func()) {
	gate := make(chan struct{})
	controlSends(cluster, func(r clienttest.Request) clienttest.Verdict {
		<-gate
		if then == nil {
			return clienttest.Verdict{}
		}
		return then(r)
	})
	return func() { close(gate) }
}

func storedBodies(cluster *clienttest.Cluster, broker string, queue int32) []string {
	var bodies []string
	for _, m := range cluster.Broker(broker).Messages("orders", queue) {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// An asyncLog sends messages and records their callbacks by body.
type asyncLog struct {
	t       *testing.T
	p       *client.Producer
	mu      sync.Mutex
	results map[string]client.SendResult
	errs    map[string]error
}

func newAsyncLog(t *testing.T, p *client.Producer) *asyncLog {
	return &asyncLog{t: t, p: p, results: map[string]client.SendResult{}, errs: map[string]error{}}
}

func (l *asyncLog) send(body string, options ...client.MessageOption) {
	l.t.Helper()
	m := client.NewMessage("orders", []byte(body), options...)
	err := l.p.SendAsync(l.t.Context(), m, func(r client.SendResult, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if _, twice := l.results[body]; twice {
			l.t.Errorf("second callback for %s", body)
		}
		if l.results[body] = r; err != nil {
			l.errs[body] = err
		}
	})
	if err != nil {
		l.t.Fatal(err)
	}
	clear(m.Body)
	clear(m.Properties)
}

func (l *asyncLog) flush(wantCallbacks, wantFailures int) {
	l.t.Helper()
	if err := l.p.Flush(l.t.Context()); err != nil {
		l.t.Fatal(err)
	}
	if len(l.results) != wantCallbacks || len(l.errs) != wantFailures {
		l.t.Fatalf("%d callbacks with failures %v, want %d with %d failures", len(l.results), l.errs, wantCallbacks, wantFailures)
	}
}

func numbers(n int) []string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = strconv.Itoa(i)
	}
	return texts
}

func TestSendAsyncBatchesWhatArrivesDuringARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		release, log := holdSends(cluster, nil), newAsyncLog(t, p)
		for _, body := range numbers(100) {
			log.send(body)
			synctest.Wait()
		}
		release()
		log.flush(100, 0)
		if single, batch := cluster.Requests(protocol.SendMessageV2), cluster.Requests(protocol.SendBatchMessage); single != 1 || batch != 1 {
			t.Errorf("%d single and %d batch requests, want one of each", single, batch)
		}
		for i, m := range cluster.Broker("broker-a").Messages("orders", 0) {
			if r := log.results[strconv.Itoa(i)]; string(m.Body) != strconv.Itoa(i) || r.MessageID != m.ID() || r.QueueOffset != int64(i) {
				t.Fatalf("offset %d holds %q with id %s; result %+v", i, m.Body, m.ID(), r)
			}
		}
	})
}

func TestSendAsyncDoesNotBatchPriorities(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		release := holdSends(cluster, func(r clienttest.Request) clienttest.Verdict {
			if r.Command.RequestCode() == protocol.SendBatchMessage {
				t.Error("a message with a priority is in a batch")
			}
			return clienttest.Verdict{}
		})
		log := newAsyncLog(t, p)
		for priority := range 10 {
			log.send(strings.Repeat("job", priority+1), client.WithPriority(priority))
		}
		release()
		log.flush(10, 0)
	})
}

func TestSendAsyncKeepsPlaceAndFieldsOfUnbatchableMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		release := holdSends(cluster, func(r clienttest.Request) clienttest.Verdict {
			if r.Command.RequestCode() == protocol.SendBatchMessage && bytes.Contains(r.Command.Body, []byte("delayed")) {
				t.Error("a delayed message is in a batch")
			}
			return clienttest.Verdict{}
		})
		log, large, began := newAsyncLog(t, p), strings.Repeat("large", 2000), time.Now().UnixMilli()
		log.send("a")
		log.send("b", func(m *client.Message) { m.Flag = 7 })
		log.send("delayed", client.WithDelay(time.Minute))
		log.send(large)
		log.send("old", func(m *client.Message) { m.BornTimestamp = began - 1 })
		log.send("c")
		time.Sleep(time.Second)
		log.send("late")
		release()
		log.flush(7, 0)
		stored := cluster.Broker("broker-a").Messages("orders", 0)
		for i, want := range []string{"a", "b", "delayed", large, "old", "c", "late"} {
			born := began + map[string]int64{"old": -1, "late": 1000}[want]
			body, err := message.Decompress(stored[i].SysFlag, stored[i].Body, 1<<20)
			if err != nil || string(body) != want || stored[i].BornTimestamp != born {
				t.Errorf("offset %d: body %.10q born %d (%v), want %.10q born %d", i, body, stored[i].BornTimestamp, err, want, born)
			}
		}
		if stored[1].Flag != 7 || stored[3].SysFlag&message.Compressed == 0 {
			t.Errorf("flag %d, system flag %#x", stored[1].Flag, stored[3].SysFlag)
		}
	})
}

func TestSendAsyncFailsOnlyTheRejectedMessage(t *testing.T) {
	for _, code := range []protocol.ResponseCode{protocol.MessageIllegal, protocol.SystemError, protocol.NoPermission} {
		synctest.Test(t, func(t *testing.T) {
			cluster, p := sending(t, 1, 1, client.ProducerOptions{})
			release := holdSends(cluster, func(r clienttest.Request) clienttest.Verdict {
				if bytes.Contains(r.Command.Body, []byte("bad")) {
					return clienttest.Refuse(code, "no")
				}
				return clienttest.Verdict{}
			})
			log := newAsyncLog(t, p)
			for _, body := range slices.Insert(numbers(20), 11, "bad") {
				if code == protocol.MessageIllegal {
					log.send(body, client.WithOrderingKey("k"))
				} else {
					log.send(body)
				}
			}
			release()
			log.flush(21, 1)
			if got := storedBodies(cluster, "broker-a", 0); !slices.Equal(got, numbers(20)) || protocol.AsError(log.errs["bad"]).Code != code {
				t.Errorf("%s: stored %v, failures %v", code, got, log.errs)
			}
		})
	}
}

func TestSendAsyncKeepsKeyOrderThroughFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 2, 2, client.ProducerOptions{MaxBufferedBytes: 16 << 10})
		var requests atomic.Int64
		controlSends(cluster, func(clienttest.Request) clienttest.Verdict {
			n := requests.Add(1)
			time.Sleep(time.Duration(n*7%5) * time.Millisecond) // concurrent requests would overtake each other
			if n%5 == 0 {
				return clienttest.Refuse(protocol.SystemBusy, "busy")
			}
			return clienttest.Verdict{Close: n%13 == 0}
		})
		log := newAsyncLog(t, p)
		for i := range 1000 {
			log.send(strconv.Itoa(i), client.WithOrderingKey(strconv.Itoa(i%10)))
		}
		log.flush(1000, 0)
		var seen [10]int // messages of each key so far, without duplicates
		for q := range 4 {
			for _, body := range storedBodies(cluster, "broker-"+string(rune('a'+q/2)), int32(q%2)) {
				i, _ := strconv.Atoi(body)
				if i/10 > seen[i%10] {
					t.Fatalf("message %d overtook its predecessor", i)
				}
				seen[i%10] = max(seen[i%10], i/10+1)
			}
		}
		if slices.Min(seen[:]) != 100 {
			t.Errorf("stored per key: %v", seen)
		}
	})
}

func TestSendAsyncSurvivesABrokerRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		cluster.Broker("broker-a").Stop()
		log := newAsyncLog(t, p)
		for _, body := range numbers(20) {
			log.send(body)
			time.Sleep(time.Second)
		}
		cluster.Broker("broker-a").Restart()
		log.flush(20, 0)
		if got := storedBodies(cluster, "broker-a", 0); !slices.Equal(got, numbers(20)) {
			t.Errorf("stored %v", got)
		}
	})
}

func TestSendAsyncFailsOverWithoutAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 2, 1, client.ProducerOptions{})
		var ignored atomic.Int64
		controlSends(cluster, func(r clienttest.Request) clienttest.Verdict {
			if r.Broker == "broker-a" {
				ignored.Add(1)
			}
			return clienttest.Verdict{Ignore: r.Broker == "broker-a"}
		})
		log := newAsyncLog(t, p)
		for i, body := range numbers(10) {
			log.send(body)
			log.flush(i+1, 0)
		}
		if got := storedBodies(cluster, "broker-b", 0); len(got) != 10 || ignored.Load() != 2 { // it responds to a ping, so it gets one retry
			t.Errorf("stored %v after %d attempts at the silent broker", got, ignored.Load())
		}
	})
}

func TestSendAsyncKeepsAKeysQueueWhileItsBrokerIsOutOfTheRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 2, 1, client.ProducerOptions{})
		if _, err := p.Route(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
		b, log, key := cluster.Broker("broker-b"), newAsyncLog(t, p), client.WithOrderingKey("1")
		b.Stop()
		b.DeleteTopic("orders")
		log.send("0", key)
		time.Sleep(time.Second)
		if route, _ := p.Route(t.Context(), "orders"); len(route.Write) != 1 {
			t.Fatalf("the failure did not refresh the route: %v", route.Write)
		}
		log.send("1", key)
		time.Sleep(time.Second)
		b.CreateTopic("orders", 1)
		b.Restart()
		log.flush(2, 0)
		if got := storedBodies(cluster, "broker-b", 0); !slices.Equal(got, numbers(2)) {
			t.Errorf("broker-b stored %v", got)
		}
	})
}

func TestSendAsyncDoesNotOvertakeAFailedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{AsyncTimeout: 5 * time.Second})
		controlSends(cluster, func(r clienttest.Request) clienttest.Verdict {
			if string(r.Command.Body) == "first" {
				return clienttest.Refuse(protocol.SystemBusy, "busy")
			}
			return clienttest.Verdict{}
		})
		log, key := newAsyncLog(t, p), client.WithOrderingKey("k")
		log.send("first", key)
		time.Sleep(4 * time.Second)
		log.send("second", key)
		log.send("other", client.WithOrderingKey("other"))
		log.flush(3, 2)
		log.send("again", key)
		log.flush(4, 2)
		if !errors.Is(log.errs["first"], client.ErrBusy) || !errors.Is(log.errs["second"], client.ErrNotSent) {
			t.Errorf("failures %v", log.errs)
		}
		if got := storedBodies(cluster, "broker-a", 0); !slices.Equal(got, []string{"other", "again"}) {
			t.Errorf("stored %v", got)
		}
	})
}

func TestSendAsyncExpiresABacklogAndTellsWhatMayBeStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		controlSends(cluster, func(clienttest.Request) clienttest.Verdict { return clienttest.Verdict{Silent: true} })
		log, began := newAsyncLog(t, p), time.Now()
		for _, body := range numbers(50) {
			log.send(body, client.WithDelayLevel(1))
		}
		time.Sleep(5 * time.Second)
		cluster.Broker("broker-a").Stop()
		log.flush(50, 50)
		if waited := time.Since(began); waited != 30*time.Second {
			t.Errorf("the backlog failed after %v", waited)
		}
		for body, err := range log.errs {
			if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrNotSent) != (body != "0") {
				t.Errorf("message %s: %v", body, err)
			}
		}
	})
}

func TestSendAsyncWithoutRetriesStoresNothingTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{Retries: -1})
		release := holdSends(cluster, func(clienttest.Request) clienttest.Verdict { return clienttest.Verdict{Close: true} })
		log := newAsyncLog(t, p)
		for _, body := range numbers(5) {
			log.send(body)
		}
		release()
		log.flush(5, 5)
		if got := storedBodies(cluster, "broker-a", 0); !slices.Equal(got, numbers(5)) {
			t.Errorf("stored %v", got)
		}
	})
}

func TestSendAsyncBlocksWhileTheBufferIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{MaxBufferedBytes: 10_000, CompressOver: -1})
		release := holdSends(cluster, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		accepted := 0
		for p.SendAsync(ctx, textMessage("orders", "x"), nil) == nil {
			accepted++
		}
		if accepted < 10 || accepted > 50 || ctx.Err() == nil {
			t.Errorf("10 kB took %d one-byte messages; context: %v", accepted, ctx.Err())
		}
		release()
		log := newAsyncLog(t, p)
		log.send(strings.Repeat("x", 1<<20))
		log.flush(1, 0)
		if n := len(storedBodies(cluster, "broker-a", 0)); n != accepted+1 {
			t.Errorf("%d messages stored, want %d", n, accepted+1)
		}
	})
}

func TestSendAsyncCallbacksMaySendIntoAFullBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{MaxBufferedBytes: 1})
		sendMore := func(client.SendResult, error) {
			for range 3 {
				if err := p.SendAsync(t.Context(), textMessage("orders", "more"), nil); err != nil {
					t.Error(err)
				}
			}
		}
		for range 20 {
			if err := p.SendAsync(t.Context(), textMessage("orders", "x"), sendMore); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(p.Flush(t.Context()), p.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
		if n := len(storedBodies(cluster, "broker-a", 0)); n != 80 {
			t.Errorf("%d messages stored, want 80", n)
		}
	})
}

func TestFlushReportsFailuresWithoutCallbackAndPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		if err := p.SendAsync(t.Context(), textMessage("orders", "x"), func(client.SendResult, error) { panic("boom") }); err != nil {
			t.Fatal(err)
		}
		if err := p.Flush(t.Context()); !strings.Contains(fmt.Sprint(err), "boom") {
			t.Errorf("Flush after a panic: %v", err)
		}
		cluster.Broker("broker-a").SetPerm("orders", 4)
		release := holdSends(cluster, nil)
		for range 3 {
			if err := p.SendAsync(t.Context(), textMessage("orders", "x"), nil); err != nil {
				t.Fatal(err)
			}
		}
		release()
		if err := p.Flush(t.Context()); !errors.Is(err, client.ErrDenied) || !strings.HasPrefix(err.Error(), "3 ") {
			t.Errorf("Flush: %v", err)
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Errorf("second Flush: %v", err)
		}
	})
}

// connectProducer connects to a broker whose topic "orders" has one queue. The test must close the client.
func connectProducer(t *testing.T, o client.Options) (*clienttest.Cluster, *client.Client, *client.Producer) {
	t.Helper()
	cluster := clienttest.NewOn(t, memnet.New(), 1, 1)
	cluster.Broker("broker-a").CreateTopic("orders", 1)
	o.NameServers, o.Network = cluster.NameServers(), cluster.Network()
	c, err := client.Connect(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return cluster, c, producer(t, c, client.ProducerOptions{})
}

func TestCloseSendsBufferedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := connectProducer(t, client.Options{})
		time.AfterFunc(time.Second, holdSends(cluster, nil))
		log := newAsyncLog(t, p)
		for _, body := range numbers(10) {
			log.send(body)
		}
		if err := c.Close(); err != nil || len(log.results) != 10 || len(storedBodies(cluster, "broker-a", 0)) != 10 {
			t.Errorf("Close: %v, after %d callbacks", err, len(log.results))
		}
		if err := p.SendAsync(t.Context(), textMessage("orders", "x"), nil); !errors.Is(err, client.ErrClosed) {
			t.Errorf("SendAsync after Close: %v", err)
		}
	})
}

func TestCloseReportsUnsentMessages(t *testing.T) {
	for _, producerFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cluster, c, p := connectProducer(t, client.Options{})
			cluster.Broker("broker-a").Stop()
			log := newAsyncLog(t, p)
			log.send("with callback")
			if err := p.SendAsync(t.Context(), textMessage("orders", "without"), nil); err != nil {
				t.Fatal(err)
			}
			if producerFirst {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				p.Close(ctx)
			}
			for _, err := range []error{c.Close(), p.Flush(t.Context()), log.errs["with callback"]} {
				if !errors.Is(err, client.ErrClosed) || !errors.Is(err, client.ErrNotSent) {
					t.Errorf("got %v", err)
				}
			}
		})
	}
}

func TestSendAsyncLearnsABrokersSizeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, p := sending(t, 1, 1, client.ProducerOptions{})
		var rejected atomic.Int64
		log := newAsyncLog(t, p)
		for round := range 2 {
			rejected.Store(0)
			release := holdSends(cluster, func(r clienttest.Request) clienttest.Verdict {
				if len(r.Command.Body) > 20_000 {
					rejected.Add(1)
					return clienttest.Refuse(protocol.MessageIllegal, "too large")
				}
				return clienttest.Verdict{}
			})
			for i := range 100 {
				log.send(fmt.Sprintf("%01000d", 100*round+i))
			}
			release()
			log.flush(100*(round+1), 0)
			if n := rejected.Load(); (n == 0) != (round == 1) {
				t.Errorf("%d rejections in round %d", n, round)
			}
		}
	})
}
