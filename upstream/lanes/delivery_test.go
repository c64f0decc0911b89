package lanes

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

func isBad(properties []byte) bool {
	_, bad := message.Property(properties, "bad")
	return bad
}

func picky(b forward.Batch) (int, int, error) {
	if at := slices.IndexFunc(b.Messages, func(m message.Message) bool { return isBad(m.Properties) }); at >= 0 {
		return at, at, &forward.RejectedError{Reason: "never"}
	}
	return taking(b)
}

func TestPoisonIsSkippedOrBlocksItsKey(t *testing.T) {
	for poison, c := range map[streams.Poison]struct {
		held  int64
		state State
	}{streams.Skip: {0, Online}, streams.BlockKey: {3, Blocked}} {
		simulate(t, func(t *testing.T, s *site) {
			s.policies["t"] = streams.Policy{Poison: poison}
			s.settings.Rules[0].Rename = "up-{topic}"
			s.core.behave(picky)
			s.start()
			s.put("t", "a", 1)
			s.put("t", "a", 1, "bad", "1")
			s.put("t", "b", 2)
			s.put("t", "a", 3)
			s.put("t", "b", 2)
			s.drained()
			l := s.lane("t")
			want(t, "parked, held, forwarded, acknowledged", [4]int64{l.Parked, l.Held, l.Forwarded, s.acked}, [4]int64{1, c.held, 8 - c.held, 8 - c.held})
			want(t, "state", l.State, c.state)
			s.core.behave(nil)
			_, err := s.letters.Replay(deadletters.Selection{})
			s.must(err)
			pass(time.Minute)
			want(t, "messages after a replay", len(s.core.of("up-t")), 9)
			want(t, "state after it", s.lane("t").State, Online)
		})
	}
}

// damage hides bad messages from a read, as a spool does with those that it cannot read.
type damage struct{}

func (damage) MatchTags(int64) bool          { return true }
func (damage) MatchProperties(p []byte) bool { return !isBad(p) }

func TestReadErrorIsNoLossAndDamageIsAccounted(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		var mended atomic.Bool
		s.reading = func(read reader) reader {
			return func(q *spool.Queue, at int64, limit spool.Limit, _ spool.Filter, into *spool.Records) spool.ReadResult {
				if !mended.Load() {
					return spool.ReadResult{Status: spool.MessageWasRemoving, Next: at + 1, Err: syscall.EMFILE}
				}
				return read(q, at, limit, damage{}, into)
			}
		}
		s.start()
		s.put("t", "", 3)
		s.put("t", "", 2, "bad", "1")
		s.put("t", "", 4)
		stands := func(state State, backlog int64) {
			t.Helper()
			pass(time.Minute)
			want(t, "state", s.lane("t").State, state)
			want(t, "backlog", s.lane("t").Backlog, backlog)
		}
		stands(Stalled, 9)
		s.locked(func() { s.lostErr = syscall.ENOSPC })
		mended.Store(true)
		stands(DiskFull, 6)
		s.locked(func() { s.lostErr = nil })
		stands(Online, 0)
		want(t, "lost, arrived", [2]int{s.lost(streams.Damaged), s.core.seen().stored}, [2]int{2, 7})
	})
}

func TestWhatIsGivenUpIsNotSent(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		s.offline(func() { s.put("t", "", 10); s.locked(func() { s.floor = 6 }) })
		want(t, "lost, arrived", [2]int{len(s.gaps), s.core.seen().stored}, [2]int{0, 4})
	})
}

func TestRulesShapeMessagesButNotGapRecords(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.settings.Rules[0] = lanerule.Rule{Topics: []string{"t"}, Upstream: "core", Rename: "site-{topic}", Filter: "level > 2",
			Set: []string{"from={topic}/{property.level}", "none={tag}"}, Remove: []string{"level"}}
		s.start()
		s.put("t", "low", 1, "level", "1")
		s.put("t", "high", 2, "level", "3")
		s.put("t", "loop", 1, "level", "3", origin.PropertyFrom, "core")
		s.put("t", "relayed", 1, "level", "3", origin.PropertyFrom, "elsewhere")
		s.put("other", "", 1)
		s.put(streams.GapTopic, "", 1)
		s.drained()
		want(t, "filtered", s.lane("t").Filtered, 2)
		want(t, "messages", len(s.core.of("site-t", "high", "relayed")), 3)
		want(t, "properties", s.core.of("site-t")[1].properties, "k\x01high\x02from\x01t/3\x02")
		want(t, "gap records", len(s.core.of(streams.GapTopic)), 1)
		want(t, "all", s.core.seen().stored, 4)
	})
}

func TestMessageThatATemplateCannotTakeIsParked(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.settings.Rules[0].Set = []string{"copy={property.k}"}
		s.start()
		s.offline(func() { s.put("t", "a", 1); s.put("t", strings.Repeat("k", 20_000), 1); s.put("t", "a", 1) })
		want(t, "parked, forwarded", [2]int64{s.lane("t").Parked, s.lane("t").Forwarded}, [2]int64{1, 2})
	})
}

func TestBodyTemplateUnpacksAndQuotes(t *testing.T) {
	r, err := lanerule.Rule{Body: `{"at":{time},"tag":{tag|json},"text":{body|json}}`}.Compile()
	want(t, "error", err, nil)
	m := message.Message{StoreTimestamp: 7, SysFlag: message.Compressed | message.CompressionZlib}
	m.Body, _ = message.Compress(message.CompressionZlib, []byte("a\"\n\xff"))
	_, err = r.Transform.Apply(nil, &m, nil)
	want(t, "error", err, nil)
	want(t, "body", string(m.Body), `{"at":7,"tag":"","text":"a\"\u000a`+"\ufffd\"}")
	want(t, "flag", m.SysFlag, 0)
}

func TestFaultyRulesAreRefused(t *testing.T) {
	for field, rules := range map[string][]lanerule.Rule{
		"filter: ": {{Filter: "a >"}},
		"rename: ": {{Rename: "{tag}"}, {Rename: "a b"}},
		"set: ":    {{Set: []string{"a"}}, {Set: []string{"=b"}}, {Set: []string{"a={body}"}}, {Set: []string{"a=1", "a=2"}}},
		"remove: ": {{Remove: []string{message.PropertyUniqueKey}}},
		"body: ":   {{Body: "{bdy}"}, {Body: "{body|xml}"}},
	} {
		for _, r := range rules {
			if _, err := r.Compile(); err == nil || !strings.HasPrefix(err.Error(), field) {
				t.Errorf("%+v: %v", r, err)
			}
		}
	}
}
