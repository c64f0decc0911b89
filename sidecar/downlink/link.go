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

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/upstream"
)

const (
	// batchSize is the most messages that are fetched and not acknowledged, of one queue.
	batchSize = 32
	// longPoll is how long an upstream holds a request when it has nothing.
	longPoll = 20 * time.Second
	// farewell is how long a stop waits to acknowledge what is stored.
	farewell = 2 * time.Second
)

// whole is the part of a link that stands for all of it; the others are queues.
const whole = ""

// A link is a subscription at work.
type link struct {
	Subscription
	*counts
	name string
	key  string // of its checkpoints
	o    *Options
	log  *slog.Logger

	newStore bool // no downlink had subscribed when the link was made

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

var errConnecting = errors.New("not connected yet")

func newLink(name string, sub Subscription, o *Options, before *link) *link {
	first := condition{state: Offline, err: errConnecting}
	l := &link{Subscription: sub, counts: new(counts), name: name, o: o, log: o.Logger.With("downlink", name),
		parts: map[string]condition{whole: first}, worst: first, since: time.Now()}
	l.key = fmt.Sprintf("%s %s %s", sub.Upstream, sub.Group, cmp.Or(sub.pattern, sub.From))
	l.newStore = o.Checkpoints.IsNew()
	if before != nil {
		l.counts = before.counts
	}
	return l
}

func (l *link) run(ctx context.Context) {
	switch up := l.Sender.(type) {
	case rocketUpstream:
		l.persist(ctx, whole, nil, func(ctx context.Context) error { return followRocketMQ(ctx, l, up) })
	case natsUpstream:
		l.persist(ctx, whole, nil, (&consumer{link: l, up: up}).session)
	}
}

// persist calls attempt again and again until ctx ends, after pauses that grow while the
// attempts are short and store nothing. A new master of c's cluster ends a pause; c may be nil.
func (l *link) persist(ctx context.Context, part string, c *client.Client, attempt func(context.Context) error) {
	backoff := upstream.Backoff{Min: l.MinBackoff, Max: l.MaxBackoff}
	for failures := 0; ; failures++ {
		began, stored := time.Now(), l.stored.Load()
		var rerouted <-chan struct{}
		if c != nil {
			rerouted = c.MasterChanged()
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

// lingering returns a context that ends a little later than ctx, so that a clean stop makes no doubles.
func lingering(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(farewell, cancel) })
	return later, func() { stop(); cancel() }
}

// answered notes that a part works, and how many messages wait for it upstream.
func (l *link) answered(part string, pending int64) {
	l.change(func() { l.parts[part] = condition{state: Online, pending: max(pending, 0)} })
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
		if now.pending += c.pending; c.err != nil && (now.err == nil || errors.Is(now.err, errConnecting)) {
			now.state, now.err = c.state, c.err
		}
	}
	if l.worst = now; now.state != before.state {
		l.since = time.Now()
	}
	l.mu.Unlock()
	switch {
	case l.pattern != "" && l.pattern != l.From: // the pattern's link logs for all its topics
	case errors.Is(now.err, errConnecting), now.state == before.state && !errors.Is(before.err, errConnecting):
	case now.state == Online:
		l.log.Info("downlink is online", "upstream", l.Upstream, "group", l.Group)
	default:
		l.log.Warn("downlink does not get on; trying again until it does", "upstream", l.Upstream, "state", now.state, "err", now.err)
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
		s.LastError = l.worst.err.Error()
	}
	return s
}
