// Package downlink brings messages from subscriptions on upstreams into local topics:
// in order, and acknowledged upstream only when they are flushed here. A downlink's position is what the local store
// holds, so a crash or a restore of either end neither repeats nor skips a message. See docs/reference/downlinks.md.
package downlink

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"reflect"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// Settings are the subscriptions, by name.
type Settings map[string]Subscription

// Options configure a Set.
type Options struct {
	Settings Settings
	Edge     string // the id that this sidecar's messages have upstream
	// Put stores messages of a topic, all or none, with the errors of ingest.Door.Put.
	Put func(ctx context.Context, topic string, messages []ingest.Message) error
	// Flush returns once all that was stored survives a power cut.
	Flush  func(context.Context) error
	Logger *slog.Logger

	// Position is ingest.Door.Position. If it is nil, positions are kept in memory, and a crash can repeat a batch.
	Position func(cursor landing.ID) (sequence, fingerprint int64, ok bool)
	// Checkpoints needs Position. If it is nil, a downlink starts at the upstream's position, and only logs gaps.
	Checkpoints *checkpoints.Store
	// Expiry (may be nil) lets the time to live of a message go on after it is stored.
	Expiry *expiry.Judge
	// Commands (may be nil) follows the messages from the topic commands, whose states go to the upstream.
	Commands *tracking.Tracker
	// Retained is nil without an MQTT input.
	Retained Retained

	Dir        string // may hold the position files of an older release, which are only read
	MaxMessage int    // bytes to which a body may decompress; default 4 MiB
}

// A Set is all downlinks of a sidecar. Its methods may be called concurrently.
type Set struct {
	o       Options
	changed wake.Signal

	mu    sync.Mutex
	links map[string]*link // replaced, never changed
}

// New checks the settings. It connects to nothing.
func New(o Options) (*Set, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Set{o: o, changed: wake.NewSignal()}
	if err := s.Check(o.Settings); err != nil {
		return nil, err
	}
	s.Apply(o.Settings)
	return s, nil
}

// Check tells whether Apply can take the settings.
func (s *Set) Check(to Settings) error {
	for _, name := range slices.Sorted(maps.Keys(to)) {
		if _, err := to[name].prepare(name, s.o.Edge); err != nil {
			return fmt.Errorf("downlink %s: %w", name, err)
		}
	}
	return nil
}

// Apply puts checked settings into force. Downlinks that are as before are not disturbed;
// one that is removed leaves its group or consumer on the upstream.
func (s *Set) Apply(to Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	links, byUpstream := map[string]*link{}, map[string]int64{}
	for name, sub := range to {
		sub, _ = sub.prepare(name, s.o.Edge) // it is checked
		links[name] = s.links[name]
		if links[name] == nil || links[name].Subscription != sub {
			links[name] = newLink(name, sub, &s.o, links[name])
			links[name].fetcher = sub.fetcher()
		}
		byUpstream[sub.Upstream]++
	}
	for _, l := range links {
		l.sharing.Store(byUpstream[l.Upstream])
	}
	tellFetchers(s.links, links)
	s.links = links
	s.changed.Notify()
}

// tellFetchers gives the Fetcher of each sender its downlinks, by name. Those that have none left are told first.
func tellFetchers(before, now map[string]*link) {
	current := bySender(now)
	for sender, links := range bySender(before) {
		if current[sender] == nil {
			links[0].fetcher.Use(nil)
		}
	}
	for _, links := range current {
		var downlinks []fetch.Downlink
		for _, l := range links {
			downlinks = append(downlinks, localEnd{l})
		}
		links[0].fetcher.Use(downlinks)
	}
}

// bySender groups the links that have a Fetcher. The upstream's name stands for a Sender that cannot be a map key.
func bySender(links map[string]*link) map[any][]*link {
	groups := map[any][]*link{}
	for _, name := range slices.Sorted(maps.Keys(links)) {
		l := links[name]
		if l.fetcher == nil {
			continue
		}
		var sender any = l.Sender
		if !reflect.ValueOf(sender).Comparable() {
			sender = l.Upstream
		}
		groups[sender] = append(groups[sender], l)
	}
	return groups
}

func (s *Set) current() map[string]*link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.links
}

// Run has a goroutine for each downlink, in which its driver fetches,
// until ctx ends. It returns nil: what fails is tried again.
func (s *Set) Run(ctx context.Context) error {
	running := map[*link]func(){}
	for {
		links, ended := s.current(), ctx.Err() != nil
		for l, stop := range running { // first, for two readers of one subscription would mix its order
			if ended || links[l.name] != l {
				stop()
				delete(running, l)
			}
		}
		if ended {
			return nil
		}
		s.forgetRemoved(links)
		for _, l := range links {
			if running[l] == nil {
				running[l] = fetch.Start(ctx, l.run)
			}
		}
		select {
		case <-ctx.Done():
		case <-s.changed:
		}
	}
}

// forgetRemoved drops the checkpoints of all but these links. They would be out of date if their subscription returned
// after its group has read on, as it does when an upstream is renamed.
func (s *Set) forgetRemoved(links map[string]*link) {
	if s.o.Checkpoints == nil {
		return
	}
	var keys []string
	for _, l := range links {
		keys = append(keys, l.key)
		for _, former := range l.underFormerIDs() {
			keys = append(keys, former.key)
		}
	}
	s.o.Checkpoints.Keep(keys)
}

// CountExpired counts a stored message that has expired before a reader got it, for the first downlink that can have stored it.
func (s *Set) CountExpired(upstream, topic string) {
	links := s.current()
	for _, name := range slices.Sorted(maps.Keys(links)) {
		matched, _ := path.Match(links[name].To, topic) // the pattern is checked
		if matched && links[name].Upstream == upstream {
			links[name].expired.Add(1)
			return
		}
	}
}

// Status describes the downlinks, by name.
func (s *Set) Status() []Status {
	links, list := s.current(), []Status{}
	for _, name := range slices.Sorted(maps.Keys(links)) {
		list = append(list, links[name].status())
	}
	return list
}
