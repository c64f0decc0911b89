package jetstream

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// A lookupScene is a stream with a duplicate window of a minute, and an edge whose queue 0 has had message 0 acknowledged.
type lookupScene struct {
	t     *testing.T
	j     *jetStreamServer
	store *forwardtest.NoteStore
	s     *Driver
	stop  func()
	reads atomic.Int64
}

func newLookupScene(t *testing.T, change func(*natsjs.StreamConfig)) *lookupScene {
	c, config := &lookupScene{t: t, j: startJetStream(t), store: new(forwardtest.NoteStore)}, edgeStream()
	config.Duplicates = time.Minute
	change(&config)
	c.j.update(config)
	must(c.j.Connect().Subscribe("$JS.API.STREAM.MSG.GET.EDGE", func(*nats.Msg) { c.reads.Add(1) }))
	c.start()
	sendAll(t, c.s, spooled(0, 1))
	time.Sleep(forward.SavePositionInterval + time.Second)
	return c
}

func (c *lookupScene) start() {
	c.s, c.stop = startSender(c.t, c.j, Options{Stream: "EDGE"}, c.store.Open("north"))
	c.reads.Store(0)
}

// pretendSent leaves the messages of queue 0 before an offset in doubt, although they never arrived.
func (c *lookupScene) pretendSent(to int64) {
	c.s.Ledger().WithState(forward.Source{Topic: "orders"}, func(s *forward.State) { s.Sent = to })
}

func (c *lookupScene) delete(sequence uint64) {
	c.j.admin(func(ctx context.Context, js natsjs.JetStream) {
		if err := must(js.Stream(ctx, "EDGE")).DeleteMsg(ctx, sequence); err != nil {
			c.t.Fatal(err)
		}
	})
}

func (c *lookupScene) lastSequence() (last uint64) {
	c.j.admin(func(ctx context.Context, js natsjs.JetStream) {
		last = must(js.Stream(ctx, "EDGE")).CachedInfo().State.LastSeq
	})
	return last
}

// want checks how many messages the stream has ever stored, and the reported ranges.
func (c *lookupScene) want(stored uint64, ranges string) {
	c.t.Helper()
	got := ""
	for _, r := range c.s.Stats().Ranges {
		got += fmt.Sprintf("%s %d-%d", r.Cause, r.From, r.To)
	}
	if last := c.lastSequence(); last != stored || got != ranges {
		c.t.Errorf("stored %d and reported %q, want %d and %q", last, got, stored, ranges)
	}
}

func asIs(*natsjs.StreamConfig) {}

func TestNATSLooksUpWhatTheStreamHasAfterItsWindow(t *testing.T) {
	fixture.Slow(t)
	const queues, each = 3, 120
	for _, atomic := range []bool{true, false} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("atomic %v, crash %v", atomic, crash), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					c := newLookupScene(t, func(config *natsjs.StreamConfig) { config.AllowAtomicPublish = atomic })
					// A filter has left holes.
					messages := func(q int) []message.Message {
						return slices.DeleteFunc(spooled(1000*q+1, 1000*q+1+2*each), func(m message.Message) bool { return m.QueueOffset%4 < 2 })
					}
					for q := queues - 1; q >= 0; q-- {
						loseAcks(t, c.s, orders(q, messages(q)[:100]))
						c.j.publishOthers(5)
					}
					if time.Sleep(time.Hour); crash {
						c.stop()
						c.start()
					}
					c.reads.Store(0)
					for q := range queues {
						forwardAll(t, c.s, orders(q, messages(q)), 35)
					}
					c.want(1+queues*(each+5), "")
					if n := c.reads.Load(); atomic && n > 120 || n > queues*(each+5) {
						t.Errorf("%d reads", n)
					}
				})
			})
		}
	}
}

func TestNATSLooksUpAFullAtomicBatchInTwoReads(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := newLookupScene(t, func(config *natsjs.StreamConfig) { config.AllowAtomicPublish = true })
		loseAcks(t, c.s, orders(0, spooled(1, 1001)))
		before := c.s.Stats().WireBytes
		sendAll(t, c.s, spooled(1, 1001))
		synctest.Wait()
		if c.want(1001, ""); c.reads.Load() != 2 || c.s.Stats().WireBytes-before > 1000 {
			t.Errorf("%d reads, %d bytes", c.reads.Load(), c.s.Stats().WireBytes-before)
		}
	})
}

func TestNATSLookupSkipsOnlyWhatItHasSeen(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c, ms := newLookupScene(t, asIs), spooled(1, 8)
		loseAcks(t, c.s, orders(0, slices.Concat(ms[:2], ms[3:5])))
		south, _ := startSender(t, c.j, Options{Stream: "EDGE"}, new(forwardtest.NoteStore).Open("south"))
		sendAll(t, south, ms)
		c.pretendSent(8)
		time.Sleep(time.Hour)
		sendAll(t, c.s, ms)
		if c.want(1+2*7, "reordered 1-8"); !slices.Equal(c.j.bodies("EDGE")[12:], []string{"00003", "00006", "00007"}) {
			t.Errorf("stored %v", c.j.bodies("EDGE"))
		}
	})
}

func TestNATSLookupDoesNotTakeTheOriginalForAReplay(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := newLookupScene(t, asIs)
		sendAll(t, c.s, spooled(1, 4))
		c.s.Ledger().Replay(forward.Source{Topic: "orders"}, 0)
		loseAcks(t, c.s, orders(0, spooled(0, 1)))
		c.stop()
		c.start()
		sendAll(t, c.s, spooled(0, 4))
		if last := c.lastSequence(); last != 8 {
			t.Errorf("stored %v", c.j.bodies("EDGE"))
		}
	})
}

func TestNATSLookupIsBoundedOnABusySubject(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := newLookupScene(t, func(config *natsjs.StreamConfig) { config.Storage = natsjs.MemoryStorage })
		flood := func() {
			nc := c.j.Connect()
			for range 300 {
				must(nc.Request("sluice.orders", make([]byte, 8<<10), time.Second))
			}
			time.Sleep(5 * time.Second)
		}
		flood()
		loseAcks(t, c.s, orders(0, spooled(1, 5)))
		c.pretendSent(7)
		flood()
		time.Sleep(time.Hour)
		sendAll(t, c.s, spooled(1, 7))
		if c.want(607, "window 5-7"); c.reads.Load() > 90 {
			t.Errorf("%d reads", c.reads.Load())
		}
	})
}

func TestNATSReportsWhatTheStreamHasDroppedAndForgotten(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		name    string
		dropped bool
		forget  func(*lookupScene)
		stored  uint64
		want    string
	}{
		{"remembered", true, func(*lookupScene) {}, 6, ""},
		{"new connection", true, func(c *lookupScene) { c.s.Reset(forward.Resolve) }, 6, ""},
		{"window", true, func(*lookupScene) { time.Sleep(2 * time.Minute) }, 7, "window 3-6"},
		{"restart", true, func(c *lookupScene) { c.j.Restart() }, 7, "window 3-6"},
		{"crash", true, func(c *lookupScene) { c.stop(); time.Sleep(2 * time.Minute); c.start() }, 7, "restart 3-1025"},
		{"restart with all messages", false, func(c *lookupScene) { c.j.Restart() }, 6, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c := newLookupScene(t, asIs)
				loseAcks(t, c.s, orders(0, spooled(1, 4)))
				if c.pretendSent(6); tt.dropped {
					c.delete(4)
				}
				tt.forget(c)
				forwardAll(t, c.s, orders(0, spooled(1, 6)), 5)
				c.want(tt.stored, tt.want)
			})
		})
	}
}

// During a suspend the server's clock goes on and this host's do not.
func TestNATSJudgesTheWindowByTheServersClock(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := newLookupScene(t, asIs)
		before := *c.s.latest.Load()
		before.Time = before.Time.Add(-time.Hour)
		c.s.latest.Store(&before)
		loseAcks(t, c.s, orders(0, spooled(1, 2)))
		c.pretendSent(3)
		c.j.publishOthers(1)
		c.delete(3) // it may have been message 2
		sendAll(t, c.s, spooled(1, 3))
		c.want(4, "window 2-3")
	})
}

func TestNATSReportsNothingAfterACrashWithoutMessagesInFlight(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := newLookupScene(t, asIs)
		c.stop()
		time.Sleep(time.Hour)
		c.start()
		for n := 1; n < 4; n++ {
			sendAll(t, c.s, spooled(n, n+1))
		}
		if c.want(4, ""); c.reads.Load() != 0 {
			t.Errorf("%d reads", c.reads.Load())
		}
	})
}

func FuzzRecord(f *testing.F) {
	f.Add("3/100/1700000000007", "2")
	f.Fuzz(func(t *testing.T, origin, place string) {
		m := &storedMessage{header: nats.Header{forward.PropertyEdge: {"north"}, HeaderOrigin: {origin}, headerBatchSequence: {place}}}
		if r := newRecord(m, "north"); r.size <= 0 || r.continues(r) != (r.place > 0) || newRecord(m, "south").ownEdge {
			t.Errorf("%+v", r)
		}
	})
}
