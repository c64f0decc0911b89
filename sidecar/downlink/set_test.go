package downlink

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A recordingSender logs each call of its Fetcher's Use.
type recordingSender struct {
	forward.Sender
	fetch.Fetcher
	name  string
	calls *[]string
}

func (s *recordingSender) Use(downlinks []fetch.Downlink) {
	call := s.name + ":"
	for _, d := range downlinks {
		call += d.Subscription().Name
	}
	*s.calls = append(*s.calls, call)
}

func TestReplacedSenderLosesItsDownlinksBeforeTheNextGetsThem(t *testing.T) {
	var calls []string
	linksOf := func(sender string) map[string]*link {
		s, links := &recordingSender{name: sender, calls: &calls}, map[string]*link{}
		for _, name := range []string{"b", "a"} {
			links[name] = newLink(name, Subscription{Upstream: "core", Sender: s}, &Options{Logger: slog.New(slog.DiscardHandler)}, nil)
			links[name].fetcher = s
		}
		return links
	}
	first, second := linksOf("first"), linksOf("second")
	tellFetchers(nil, first)
	tellFetchers(first, second)
	tellFetchers(second, nil)
	if want := []string{"first:ab", "first:", "second:ab", "second:"}; !slices.Equal(calls, want) {
		t.Errorf("calls %v, want %v", calls, want)
	}
}

func TestSubscriptionWithoutASenderIsRejected(t *testing.T) {
	_, err := New(Options{Edge: "here", Settings: Settings{"d": {Upstream: "core", From: "commands"}}})
	if err == nil || !strings.Contains(err.Error(), `there is no upstream "core" that can be subscribed to`) {
		t.Error(err)
	}
}
