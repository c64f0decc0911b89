package downlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A link is a subscription at work.
type link struct {
	Subscription
	*counts
	name string
	key  string // of its checkpoints
	o    *Options
	log  *slog.Logger

	fetcher  fetch.Fetcher // set by Set.Apply; nil if the upstream has no downlinks
	newStore bool          // no downlink had subscribed when the link was made

	sharing atomic.Int64 // number of links to the same upstream
	topics  atomic.Int64 // number of those that match its pattern

	mu    sync.Mutex
	parts map[string]condition
	worst condition
	since time.Time
}

// counts outlive a change of the subscription.
type counts struct{ stored, expired, looped, refused, missed atomic.Int64 }

type condition struct {
	state   State
	err     error
	pending int64
}

func newLink(name string, sub Subscription, o *Options, before *link) *link {
	first := condition{state: Offline, err: fetch.ErrConnecting}
	l := &link{Subscription: sub, counts: new(counts), name: name, o: o, log: o.Logger.With("downlink", name),
		parts: map[string]condition{fetch.Whole: first}, worst: first, since: time.Now()}
	l.key = fmt.Sprintf("%s %s %s", sub.Upstream, sub.Group, cmp.Or(sub.pattern, sub.From))
	l.newStore = o.Checkpoints.IsNew()
	if before != nil {
		l.counts = before.counts
	}
	return l
}

// A localEnd is a link as its driver sees it. The link cannot have the method Subscription, which is its field.
type localEnd struct{ *link }

func (e localEnd) Subscription() fetch.Subscription { return e.forDriver(e.name) }

func (l *link) Logger() *slog.Logger   { return l.log }
func (l *link) UpstreamDownlinks() int { return int(l.sharing.Load()) }

func (l *link) run(ctx context.Context) {
	if l.fetcher != nil {
		l.fetcher.Fetch(ctx, localEnd{l})
	}
}

// Retry calls attempt again and again until ctx ends, after pauses that grow while the
// attempts are short and store nothing. The channel from nextReroute, which may be nil, ends a pause.
func (l *link) Retry(ctx context.Context, part string, nextReroute func() <-chan struct{}, attempt func(context.Context) error) {
	backoff := forward.Backoff{Min: l.MinBackoff, Max: l.MaxBackoff}
	for failures := 0; ; failures++ {
		began, stored := time.Now(), l.stored.Load()
		var rerouted <-chan struct{}
		if nextReroute != nil {
			rerouted = nextReroute()
		}
		err := attempt(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > 2*time.Minute || l.stored.Load() > stored {
			failures = 0
		}
		l.report(part, Offline, err)
		select {
		case <-ctx.Done():
			return
		case <-rerouted:
			failures = 0
		case <-time.After(backoff.Delay(failures)):
		}
	}
}

// Online notes that a part works, and how many messages wait for it upstream.
func (l *link) Online(part string, pending int64) {
	l.change(func() { l.parts[part] = condition{state: Online, pending: max(pending, 0)} })
}

func (l *link) Offline(part string, err error) { l.report(part, Offline, err) }

func (l *link) CountLooped(messages int64) { l.looped.Add(messages) }

func (l *link) RemovePart(part string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.parts, part)
}

func (l *link) Backlog() (pending int64, blocked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.worst.pending, l.worst.state == Blocked
}

// condition returns that of the link's worst part.
func (l *link) condition() condition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.worst
}

func (l *link) report(part string, state State, err error) {
	l.change(func() { l.parts[part] = condition{state, err, l.parts[part].pending} })
}

// change gives the link the state of its worst part, and logs when that is news.
func (l *link) change(parts func()) {
	l.mu.Lock()
	parts()
	before, now := l.worst, condition{state: Online}
	for _, part := range slices.Sorted(maps.Keys(l.parts)) {
		c := l.parts[part]
		now.pending += c.pending
		if c.err != nil && (now.err == nil || errors.Is(now.err, fetch.ErrConnecting)) {
			now.state, now.err = c.state, c.err
		}
	}
	l.worst = now
	if now.state != before.state {
		l.since = time.Now()
	}
	l.mu.Unlock()
	switch {
	case l.pattern != "" && l.pattern != l.From: // the pattern's link logs for all its topics
	case errors.Is(now.err, fetch.ErrConnecting), now.state == before.state && !errors.Is(before.err, fetch.ErrConnecting):
	case now.state == Online:
		l.log.Info("downlink is online", "upstream", l.Upstream, "group", l.Group)
	default:
		l.log.Warn("cannot fetch the downlink's messages; retrying", "upstream", l.Upstream, "state", now.state, "err", now.err)
	}
}

func (l *link) status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := Status{Name: l.name, Upstream: l.Upstream, Group: l.Group, Topic: l.To, State: l.worst.state, Since: l.since, Pending: l.worst.pending,
		Stored: l.stored.Load(), Expired: l.expired.Load(), Looped: l.looped.Load(), Refused: l.refused.Load(), Missed: l.missed.Load()}
	if l.pattern != "" {
		s.Topics = new(l.topics.Load())
	}
	if l.worst.err != nil {
		s.LastError, s.reason = l.worst.err.Error(), errcode.ReasonOf(l.worst.err)
	}
	return s
}
