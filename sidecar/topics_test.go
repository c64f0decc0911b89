package sidecar

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// intermittent is an upstream whose topics have 16 queues. It records bodies in arrival order.
type intermittent struct {
	*script
	online  atomic.Bool
	arrived []string // guarded by script.mu
}

func newIntermittent() *intermittent {
	u := &intermittent{}
	u.script = newScript(func(_ int, _ string, batch []message.Message) verdict {
		if !u.online.Load() {
			return verdict{err: forward.ErrUnavailable}
		}
		for i := range batch {
			u.arrived = append(u.arrived, string(batch[i].Body))
		}
		return take(len(batch))
	})
	return u
}

func (u *intermittent) Features() forward.Features { return forward.Features{Queues: u.Queues} }

func (u *intermittent) Queues(context.Context, string) (int, error) {
	if !u.online.Load() {
		return 0, forward.ErrUnavailable
	}
	return 16, nil
}

func (i *instance) queues(topic string) int32 {
	t, _ := i.sidecar.engine.Topics().Get(topic)
	return t.WriteQueueNums
}

func (i *instance) setQueues(topic string, n int32) {
	i.t.Helper()
	h := protocol.CreateTopicRequest{Topic: topic, DefaultTopic: message.TopicAutoCreate, ReadQueueNums: n, WriteQueueNums: n, Perm: 6, TopicFilterType: protocol.SingleTag}
	if err := i.request(protocol.UpdateAndCreateTopic, &h, nil).Err(); err != nil {
		i.t.Fatal(err)
	}
}

func TestTopicFirstUsedOfflineGrowsOnlyIfNoKeyCanMove(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		dir, up := t.TempDir(), newIntermittent()
		s := start(t, dir, map[string]forward.Sender{"up": up}, nil)
		s.setQueues("chosen", 2)
		s.must("keyed", "x", "X-Sluice-Ordering-Key", "JFK")
		if err := s.request(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "routed"}, nil).Err(); err != nil {
			t.Fatalf("no route before the first send: %v", err)
		}
		want := map[string]int32{"chosen": 2, "keyed": 4, "routed": 4, "plain": 16}
		for topic := range want {
			s.must(topic, "x")
		}
		s.stop()
		s = start(t, dir, map[string]forward.Sender{"up": up}, nil)
		up.online.Store(true)
		time.Sleep(time.Minute)
		for topic, queues := range want {
			if s.queues(topic) != queues {
				t.Errorf("%s has %d queues, want %d", topic, s.queues(topic), queues)
			}
		}
	})
}

func TestUpstreamGrowthDoesNotMoveTheKeysOfRocketMQClients(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir, before, after := t.TempDir(), newScript(nil), newIntermittent()
		before.queues = map[string]int{"rocketmq": 4, "http": 4}
		s := start(t, dir, map[string]forward.Sender{"up": before}, nil)
		s.request(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "rocketmq"}, nil)
		s.must("http", "x")
		time.Sleep(2 * topicInterval)
		s.stop()
		after.online.Store(true)
		s = start(t, dir, map[string]forward.Sender{"up": after}, nil)
		s.must("rocketmq", "x")
		s.must("http", "x")
		if time.Sleep(2 * topicInterval); s.queues("rocketmq") != 4 || s.queues("http") != 16 {
			t.Errorf("the topics have %d and %d queues, want 4 and 16", s.queues("rocketmq"), s.queues("http"))
		}
	})
}

func TestTopicWithOneQueueKeepsIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up := newIntermittent()
		s := start(t, t.TempDir(), map[string]forward.Sender{"up": up}, oneQueue(10))
		s.must("orders", "x")
		up.online.Store(true)
		if time.Sleep(time.Minute); s.queues("orders") != 1 {
			t.Errorf("the topic has %d queues", s.queues("orders"))
		}
	})
}

// logBuffer collects a log that several goroutines write.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), text)
}

func TestUnroutedTopicIsNamedUntilSomethingReadsIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log logBuffer
		s, _ := upstreamOf(t, func(s *setup) {
			s.DefaultQueues, s.Lanes[0].Topics, s.Logger = 1, []string{"orders"}, slog.New(slog.NewTextHandler(&log, nil))
		})
		for range 2 {
			for _, topic := range []string{"orders", "odrers", "display"} {
				s.must(topic, "x")
			}
			time.Sleep(2 * topicInterval)
		}
		r := s.sidecar.Status()
		want := []routestatus.UnroutedTopic{{Topic: "display", Messages: 2}, {Topic: "odrers", Messages: 2}}
		if r.Status != storestatus.Degraded || !strings.HasSuffix(r.Reason, "display, odrers") || !slices.Equal(r.Unrouted.Topics, want) {
			t.Errorf("status %s: %s; %+v", r.Status, r.Reason, r.Unrouted)
		}
		if n := log.count("topic=odrers"); n != 1 {
			t.Errorf("the log names the topic %d times", n)
		}

		if got, err := newClient(t, s.sidecar.RocketMQAddr().String()).Pull(deadline(t), client.PullRequest{Queue: firstQueue("odrers")}); len(got.Messages) != 2 {
			t.Fatalf("a look got %+v, %v", got, err)
		}
		if r := s.sidecar.Status(); !slices.Equal(r.Unrouted.Topics, want) {
			t.Errorf("after a look: %+v", r.Unrouted)
		}

		pull := client.PullRequest{Queue: firstQueue("odrers"), Group: "local"}
		if _, err := newClient(t, s.sidecar.RocketMQAddr().String()).Pull(deadline(t), pull); err != nil {
			t.Fatal(err)
		}
		events, err := newHTTPClient().Get(s.http + "/v1/topics/display/events")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = events.Body.Close() }()
		if r := s.sidecar.Status(); r.Status != storestatus.OK || r.Unrouted.Count != 0 {
			t.Errorf("with readers, status %s: %+v", r.Status, r.Unrouted)
		}
	})
}

func TestSidecarWithoutLanesNamesBoundedlyAndStaysOK(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		var log logBuffer
		s := start(t, t.TempDir(), nil, func(s *setup) { s.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		for i := range 110 {
			s.must(fmt.Sprint("local", i), "x")
		}
		time.Sleep(2 * topicInterval)
		r := s.sidecar.Status()
		if r.Status != storestatus.OK || r.Unrouted.Count != 110 || len(r.Unrouted.Topics) != 100 || log.count("topic=local") != 100 {
			t.Errorf("status %s, %d of %d listed, %d logged", r.Status, len(r.Unrouted.Topics), r.Unrouted.Count, log.count("topic=local"))
		}
		if page := new(status.View).Render(r); !strings.Contains(page, "local0") {
			t.Errorf("the page names no topic:\n%s", page)
		}
	})
}
