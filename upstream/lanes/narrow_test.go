package lanes

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestAlarmsPassADrainThatFillsTheLink(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct{ bandwidth, topics int }{{4000, 1}, {8000, 1}, {8000, 20}, {8000, 200}, {64_000, 4}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.policies["alarm"], s.core.bandwidth = streams.Policy{Priority: 10}, c.bandwidth
				s.pipeline(600 * time.Millisecond)
				s.start()
				perSecond := c.bandwidth / bodyBytes
				s.offline(func() {
					for i := range c.topics {
						s.put(fmt.Sprint("t", i), "", 50*perSecond/c.topics)
					}
				})
				for range 20 {
					s.put("alarm", "", 1)
					pass(2 * time.Second)
				}
				within(t, "messages in 40 s", s.core.seen().stored, 37*perSecond, 44*perSecond)
				want(t, "alarms", len(s.core.of("alarm")), 20)
				within(t, "their wait", oldest(s.core.of("alarm")), 0, 3*time.Second)
			})
		})
	}
}

func TestALinkThatNarrowsUnderATrickleIsNotFlooded(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["alarm"] = streams.Policy{Priority: 10}
		s.pipeline(600 * time.Millisecond)
		s.start()
		s.put("t", "", 3000)
		s.drained()
		s.core.locked(func() { s.core.bandwidth = 8000 })
		for i := range 30 {
			if i == 15 {
				s.put("t", "", 1000)
			}
			s.put("alarm", "", 1)
			pass(time.Second)
		}
		within(t, "wait of alarms", oldest(s.core.of("alarm")), 0, 3*time.Second)
	})
}

// cutting is an upstream whose link breaks 10 s into each large message, until it is steady.
type cutting struct {
	*far
	link   *link.Link
	steady atomic.Bool
	cuts   atomic.Int64
}

// busyNetwork has connections that always have bytes to read.
type busyNetwork struct{ sockets.Network }

type busyConn struct{ net.Conn }

func (busyConn) Read(p []byte) (int, error) { return len(p), nil }

func (busyNetwork) Dial(context.Context, string) (net.Conn, error) {
	c, _ := net.Pipe()
	return busyConn{c}, nil
}

func (c *cutting) Start(ctx context.Context, b forward.Batch) forward.Pending {
	return c.lockstep.Start(ctx, b, c.send)
}

func (c *cutting) send(ctx context.Context, b forward.Batch) (int, error) {
	if len(b.Messages[0].Body) == bodyBytes || c.steady.Load() {
		return c.far.send(ctx, b)
	}
	conn, err := c.link.Dial(ctx, "core:1")
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	_, _ = conn.Read(make([]byte, minCutBytes))
	wake.Sleep(ctx, 10*time.Second)
	c.cuts.Add(1)
	return 0, errRefused
}

func TestMessagesThatAreCutOffLeaveTheLinkToOthers(t *testing.T) {
	for _, queues := range []int32{1, 8} {
		simulate(t, func(t *testing.T, s *site) {
			c := &cutting{far: s.core, link: link.Wrap(busyNetwork{}, nil)}
			s.tune(func(u *Upstream) { u.Sender = c })
			s.start()
			core := s.plan.Load().schedulers["core"]
			core.mu.Lock()
			core.sender.Load().Link = c.link
			core.mu.Unlock()
			var b spool.Batch
			for q := range queues {
				_, err := b.Add(s.spool.Queue("photo", q), &message.Message{Body: make([]byte, 60_000)})
				s.must(err)
			}
			s.must(s.spool.Append(&b))
			pass(15 * time.Second)
			want(t, "problems after one cut", len(s.Problems()), 0)
			for range 40 {
				s.put("t", "", 1)
				pass(15 * time.Second)
			}
			want(t, "other messages", len(s.core.of("t")), 40)
			within(t, "attempts in ten minutes", c.cuts.Load(), 5, 9)
			if text := fmt.Sprint(s.Problems()); !strings.Contains(text, "topic photo, queue") {
				t.Errorf("problems: %s", text)
			}
			c.steady.Store(true)
			pass(3 * time.Minute)
			want(t, "large messages", len(s.core.of("photo")), int(queues))
			want(t, "problems afterwards", len(s.Problems()), 0)
		})
	}
}
