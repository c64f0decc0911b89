package streams

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRemovedStreamNeedsADisposal(t *testing.T) {
	for _, how := range []Disposal{Drain, Transfer, Discard} {
		bubble(t, with(Policy{}), func(t *testing.T, s *site) {
			must(t, s.Check(Settings{}))
			s.put("t", 3, 1)
			if err := s.Check(Settings{}); err == nil || !strings.Contains(err.Error(), "removed_streams") {
				t.Fatalf("got %v", err)
			}
			next := Settings{Removed: map[string]Disposal{"s": how}}
			must(t, s.Check(next))
			switch s.Apply(next); how {
			case Drain:
				s.holds("s", 3)
			case Transfer:
				s.holds(DefaultStream, 3)
			case Discard:
				s.holds(DefaultStream, 0)
				s.wantGaps("t 0-3 discarded core")
			}
		})
	}
}

func TestStartWithoutAStreamKeepsItsBacklog(t *testing.T) {
	bubble(t, with(Policy{}), func(t *testing.T, s *site) {
		s.put("t", 9, 1)
		s.setup.Policies = []Policy{{Name: DefaultStream, MaxMessages: 1, WhenFull: DropOldest}}
		s = s.restart().restart()
		pass(2 * time.Second)
		if s.holds("s", 9); !s.stream("s").Draining {
			t.Error("it does not drain")
		}
		must(t, s.Check(s.setup.Settings))
		s.forward("core", "t", 9)
		if pass(time.Second); s.Of("t").Policy().Name != DefaultStream || s.stream("s").Name != "" {
			t.Error("it stays when it is drained")
		}
		s.wantGaps()
	})
}

func TestEffectsSayWhatAChangeTouches(t *testing.T) {
	g := []string{"g"}
	bubble(t, with(Policy{RetainFor: g}), func(t *testing.T, s *site) {
		s.put("t", 5, 1)
		pass(10 * time.Second)
		for want, next := range map[string]Settings{
			"[]":                         s.setup.Settings,
			"the oldest are dropped":     with(Policy{RetainFor: g, MaxMessages: 4, WhenFull: DropOldest}).Settings,
			"it is full":                 with(Policy{RetainFor: g, MaxMessages: 4}).Settings,
			"older than 5s are dropped":  with(Policy{RetainFor: g, TTL: 5 * time.Second}).Settings,
			"no longer held for group g": with(Policy{}).Settings,
			"move to stream default":     {Policies: []Policy{{Name: "s", Topics: []string{"u"}}}},
		} {
			if got := fmt.Sprint(s.Effects(next)); !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
		}
		s.forward("core", "t", 5)
		s.holds("s", 5)
		s.Apply(with(Policy{}).Settings)
		s.holds("s", 0)
		s.wantGaps("t 0-5 discarded g")
	})
}
