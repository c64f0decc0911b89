package edge

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// reconciles compares the whole queue, of which a message "skip" is filtered.
func (s *site) reconciles(rewrites bool, want string) {
	s.t.Helper()
	q := s.spool.Queue(orders.Topic, 0)
	c := s.edge.Reconcile(s.t.Context(), Lane{Queue: q, Settled: q.Max(), Upstreams: []string{"core"}, Topic: orders.Topic, Rewrites: rewrites,
		Excuse: func(m *message.Message) Verdict { return map[string]Verdict{"skip": Filtered}[string(m.Body)] },
	}, MaxCompared)
	if got := fmt.Sprint(c.Here, c.There, c.Counts, c.Findings); got != want {
		s.t.Errorf("found %s, want %s; problems: %q", got, want, c.Problems)
	}
}

func TestReconcileAccountsForEveryMessage(t *testing.T) {
	fixture.Bubble(t, testReconcileAccountsForEveryMessage)
}

func testReconcileAccountsForEveryMessage(t *testing.T) {
	s, c := pair(t)
	s.put("old a b skip lost changed letter live")
	b := s.batch(1, 6)
	b.Messages = slices.Delete(b.Messages, 2, 4)
	b.Messages[2].Body = []byte("other")
	replay, live := s.batch(6, 7), s.batch(7, 8)
	replay.Source.Track, replay.Messages[0].QueueOffset, live.Source.Track = 2, 1<<48, 1
	s.sendBatch(live)
	s.sendBatch(b)
	s.sendBatch(replay)
	s.reconciles(true, "8 5 map[earlier:1 equal:3 filtered:1 missing:1 replayed:1 transformed:1] [{0 1 earlier} {4 5 missing}]")

	_, err := c.broker.Load().Put(t.Context(), orders.Topic, netip.MustParseAddrPort("127.0.0.1:1"), readAll(t, c.spool, 1)[:1])
	must(t, err)
	s.reconciles(false, "8 6 map[different:1 doubled:1 earlier:1 equal:3 filtered:1 missing:1 replayed:1] "+
		"[{5 6 different} {1 2 doubled} {0 1 earlier} {4 5 missing}]")

	c.refuse(protocol.TallyLanded, protocol.RequestCodeNotSupported)
	s.reconciles(false, "8 0 map[filtered:1 unasked:7] [{0 3 unasked} {4 8 unasked}]")
}

func TestReconcileTellsEdgesApartAndSpansRuns(t *testing.T) {
	fixture.Bubble(t, testReconcileTellsEdgesApartAndSpansRuns)
}

func testReconcileTellsEdgesApartAndSpansRuns(t *testing.T) {
	s, c := pair(t)
	other := newSite(t, c, t.TempDir())
	s.put(strings.Repeat("a ", 1100))
	other.put("x y")
	s.send(0, 10)
	other.send(0, 2)
	s.send(10, 1100)
	s.reconciles(false, "1100 1100 map[equal:1100] []")
}

func TestReconcileOfDelayedMessages(t *testing.T) { fixture.Bubble(t, testReconcileOfDelayedMessages) }

// A local copy is not compared, and a message that waited in the sidecar cannot be waiting upstream.
func testReconcileOfDelayedMessages(t *testing.T) {
	s, _ := pair(t)
	s.put("first")
	s.send(0, 1)
	var b spool.Batch
	for _, properties := range []string{
		"TIMER_DELAY_SEC\x0160\x02", "TIMER_DELIVER_MS\x011\x02SLUICE_LOCAL\x01true\x02", "TIMER_DELIVER_MS\x011\x02",
	} {
		_, err := b.Add(s.spool.Queue(orders.Topic, 0), &message.Message{Body: []byte("x"), Properties: []byte(properties)})
		must(t, err)
	}
	must(t, s.spool.Append(&b))
	must(t, s.spool.Flush(t.Context()))
	s.reconciles(false, "3 1 map[delayed:1 equal:1 missing:1] [{1 2 delayed} {3 4 missing}]")
}

func TestAFindingContinuesAcrossLocalMessages(t *testing.T) {
	c := Comparison{Counts: map[Verdict]int64{}}
	for offset, kind := range ".u..u.fu." {
		if kind == '.' {
			c.bridge(int64(offset))
		} else {
			c.note(int64(offset), map[rune]Verdict{'u': Unasked, 'f': Filtered}[kind])
		}
	}
	if got := fmt.Sprint(c.Findings); got != "[{1 5 unasked} {7 8 unasked}]" {
		t.Errorf("the findings are %s", got)
	}
}
