package forwarding

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A sent is a message that the producer gave to the sidecar.
type sent struct {
	number     int // index in history.sent
	topic, key string
	size       int
	filtered   bool
	unlucky    bool // the server has refused it, although it is valid

	acknowledged bool // if not, it may or may not be in the spool
	queue        int
	offset       int64
}

func (s *sent) body() string { return fmt.Sprintf("%-*d", s.size, s.number) }

func (s *sent) oversized() bool { return s.size > maxBody }

func (s *sent) valid() bool { return !s.oversized() && !isBad(s.size) }

func (s *sent) within(topic string, queue int, from, to int64) bool {
	return s.topic == topic && s.queue == queue && from <= s.offset && s.offset < to
}

func (s *sent) inRange(r forward.Range) bool {
	return r.Source.Spooled() && s.within(r.Source.Topic, r.Source.Queue, r.From, r.To)
}

func (s *sent) String() string {
	return fmt.Sprintf("#%d (%s/%d offset %d, %s)", s.number, s.topic, s.queue, s.offset, s.key)
}

// A history is everything that the producer, the operator and the upstreams' consumers have seen.
type history struct {
	sent       []*sent
	stored     []record
	ranges     map[forward.Range]bool // that the status has shown at any time
	unresolved []forward.Range        // in the last status
	gaps       []streams.Gap          // that arrived upstream
	letters    []deadletters.Letter
	handled    []deadletters.Letter // that the operator has dropped or replayed
	// What a reported range can excuse in this run.
	mayDuplicate, mayReorder bool
	unordered                bool     // the streams promise no order
	mayLose                  []string // topics
}

// maxNeedless bounds the valid messages of a run, among some 1,500, that become dead letters. The server must have refused each.
const maxNeedless = 64

// A verdict lists the violations of the invariant by their type, and counts its reported exceptions.
type verdict struct {
	violations                  map[string][]string
	duplicated, reordered, lost int
	needless                    int
}

func (v *verdict) addf(violation, format string, args ...any) {
	v.violations[violation] = append(v.violations[violation], fmt.Sprintf(format, args...))
}

// An arrival is a record and its index in history.stored.
type arrival struct {
	record
	index int
}

// before reports whether a is known to have been stored before b. No order is promised between an
// upstream and its failover.
func (a arrival) before(b arrival) bool {
	if a.partition == b.partition {
		return a.index < b.index
	}
	return a.stored.Before(b.stored) && !strings.HasPrefix(a.partition, sparePrefix) && !strings.HasPrefix(b.partition, sparePrefix)
}

func (a arrival) String() string { return a.partition + " at " + clock(a.stored) }

func (h *history) check() verdict {
	v := verdict{violations: map[string][]string{}}
	arrivals := h.arrivals(&v)
	type key struct{ topic, key string }
	earlier := map[key][]*sent{}
	for _, s := range h.sent {
		if !s.acknowledged {
			continue
		}
		if h.checkCount(&v, s, arrivals[s]); len(arrivals[s]) == 0 || h.unordered {
			continue
		}
		k := key{s.topic, s.key}
		for _, previous := range earlier[k] {
			if first := arrivals[s][0]; first.before(arrivals[previous][0]) {
				// A message that was dropped while in flight may arrive at any time; its gap record reports it.
				// The operator knows of a dead letter that it has replayed.
				reported := h.mayReorder && (h.reported(s) || h.reported(previous)) || h.dropped(previous) || previous.among(h.handled)
				if v.reordered++; !reported {
					v.addf("reordered", "%v in %v overtook %v in %v", s, first, previous, arrivals[previous][0])
					break
				}
			}
		}
		earlier[k] = append(earlier[k], s)
	}
	for r := range h.ranges {
		if r.Cause == forward.CauseUpstreamLost && h.mayLose == nil {
			v.addf("false report of a loss", "%s [%d, %d)", r.Source.Key(), r.From, r.To)
		}
	}
	for _, s := range h.sent {
		if !s.acknowledged || !s.valid() || !h.parked(s) && !s.among(h.handled) {
			continue
		}
		v.needless++
		if !s.unlucky || v.needless > maxNeedless {
			v.addf("valid message became a dead letter", "%v, refused: %t%s", s, s.unlucky, h.reasonOf(s))
		}
	}
	return v
}

// arrivals returns the copies of each message, the first one first.
func (h *history) arrivals(v *verdict) map[*sent][]arrival {
	arrivals := map[*sent][]arrival{}
	for i, r := range h.stored {
		n, err := strconv.Atoi(string(bytes.TrimSpace(r.body)))
		if err != nil || n < 0 || n >= len(h.sent) || r.topic != "" && h.sent[n].topic != r.topic || h.sent[n].body() != string(r.body) {
			v.addf("never sent", "%.40q in %s of %s", r.body, r.topic, r.partition)
			continue
		}
		arrivals[h.sent[n]] = append(arrivals[h.sent[n]], arrival{r, i})
	}
	for _, copies := range arrivals {
		slices.SortStableFunc(copies, func(a, b arrival) int { return a.stored.Compare(b.stored) })
	}
	return arrivals
}

func (h *history) checkCount(v *verdict, s *sent, copies []arrival) {
	switch {
	case s.filtered && len(copies) > 0:
		v.addf("passed the filter", "%v in %v", s, copies)
	case s.filtered:
	case len(copies) > 1:
		if v.duplicated++; !h.mayDuplicate || !h.reported(s) {
			v.addf("duplicated", "%v in %v", s, copies)
		}
	case len(copies) == 0 && !h.parked(s) && !h.dropped(s):
		unresolved := slices.ContainsFunc(h.unresolved, s.inRange)
		if v.lost++; !slices.Contains(h.mayLose, s.topic) || !unresolved {
			v.addf("lost", "%v, in a range: %t, which is unresolved: %t", s, h.reported(s), unresolved)
		}
	}
}

func (h *history) reported(s *sent) bool {
	for r := range h.ranges {
		if s.inRange(r) {
			return true
		}
	}
	return false
}

func (h *history) parked(s *sent) bool { return s.among(h.letters) }

// reasonOf returns the reason of a message's dead letter after a colon, or "".
func (h *history) reasonOf(s *sent) string {
	for _, l := range slices.Concat(h.letters, h.handled) {
		if s.among([]deadletters.Letter{l}) {
			return ": " + l.Reason
		}
	}
	return ""
}

func (s *sent) among(letters []deadletters.Letter) bool {
	return slices.ContainsFunc(letters, func(l deadletters.Letter) bool { return s.within(l.Topic, int(l.Queue), l.Offset, l.Offset+1) })
}

// dropped reports whether a gap record covers s, for a cause that the configuration or the operator gave.
func (h *history) dropped(s *sent) bool {
	return s.topic == metrics && h.inGap(s, streams.Overflowed) || (!s.valid() || s.unlucky) && h.inGap(s, streams.DeadLetter)
}

func (h *history) inGap(s *sent, cause streams.Cause) bool {
	return slices.ContainsFunc(h.gaps, func(g streams.Gap) bool {
		return g.Cause == cause && !strings.HasPrefix(g.Upstream, addedPrefix) && s.within(g.Topic, int(g.Queue), g.From, g.To)
	})
}

func TestCheckFindsEachViolation(t *testing.T) {
	second := forward.Range{Source: forward.Source{Topic: metrics}, From: 1, To: 2}
	report := func(h *history) {
		h.ranges, h.unresolved = map[forward.Range]bool{second: true}, []forward.Range{second}
	}
	for _, c := range []struct {
		name    string
		arrived []int
		change  func(*history)
		want    string
	}{
		{"once and in order", []int{0, 1, 2}, func(*history) {}, ""},
		{"silent loss", []int{0, 2}, func(*history) {}, "lost"},
		{"reported loss", []int{0, 2}, report, ""},
		{"loss that counts as repaired", []int{0, 2}, func(h *history) { report(h); h.unresolved = nil }, "lost"},
		{"loss beside the range", []int{0, 1}, report, "lost"},
		{"loss that the spool could repair", []int{0, 2}, func(h *history) { report(h); h.mayLose = nil }, "lost"},
		{"false alarm", []int{0, 1, 2}, func(h *history) {
			h.ranges, h.mayLose = map[forward.Range]bool{{Cause: forward.CauseUpstreamLost}: true}, nil
		}, "false report of a loss"},
		{"overflow", []int{0, 2}, func(h *history) { h.gaps = []streams.Gap{{Topic: metrics, From: 1, To: 2, Cause: streams.Overflowed}} }, ""},
		{"discard that nobody ordered", []int{0, 2}, func(h *history) { h.gaps = []streams.Gap{{Topic: metrics, From: 1, To: 2, Cause: streams.Discarded}} }, "lost"},
		{"dead letter", []int{1, 2}, func(h *history) { h.letters = []deadletters.Letter{{Topic: metrics}} }, "valid message became a dead letter"},
		{"dropped dead letter", []int{1, 2}, func(h *history) {
			h.gaps = []streams.Gap{{Topic: metrics, To: 1, Cause: streams.DeadLetter}}
		}, "lost"},
		{"dead letter after refusals", []int{1, 2}, func(h *history) { h.letters, h.sent[0].unlucky = []deadletters.Letter{{Topic: metrics}}, true }, ""},
		{"silent duplicate", []int{0, 1, 2, 1}, func(*history) {}, "duplicated"},
		{"reported duplicate", []int{0, 1, 2, 1}, report, ""},
		{"duplicate despite deduplication", []int{0, 1, 1, 2}, func(h *history) { report(h); h.mayDuplicate = false }, "duplicated"},
		{"silent reordering", []int{0, 2, 1}, func(*history) {}, "reordered"},
		{"reported reordering", []int{0, 2, 1}, report, ""},
		{"reordering beside the range", []int{2, 0, 1}, report, "reordered"},
		{"other key", []int{0, 2, 1}, func(h *history) { h.sent[2].key = "other" }, ""},
		{"reordering across queues", []int{0, 2, 1}, func(h *history) { h.stored[2].partition = "other" }, "reordered"},
		{"filter", []int{0, 1, 2}, func(h *history) { h.sent[1].filtered = true }, "passed the filter"},
		{"changed body", []int{0, 1, 2, 2}, func(h *history) { h.stored[3].body = []byte("2 ") }, "never sent"},
	} {
		h := history{mayDuplicate: true, mayReorder: true, mayLose: topics}
		for n := range 3 {
			h.sent = append(h.sent, &sent{number: n, topic: metrics, acknowledged: true, offset: int64(n)})
		}
		for i, n := range c.arrived {
			h.stored = append(h.stored, record{topic: metrics, stored: time.Unix(int64(i), 0), body: []byte(h.sent[n].body())})
		}
		c.change(&h)
		got := ""
		for violation := range h.check().violations {
			got += violation
		}
		if got != c.want {
			t.Errorf("%s: got violation %q, want %q", c.name, got, c.want)
		}
	}
}
