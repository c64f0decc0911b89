package lanes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"time"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// ErrUnknown is wrapped when an operator names an upstream or a profile that cannot be meant.
var ErrUnknown = errors.New("wrong name")

var upstreamName = regexp.MustCompile(`^[\w-]{1,64}$`)

// cursorsOf fails for a name that is neither configured, nor an orphan's, nor the target of a transfer.
func (s *Set) cursorsOf(name string) (cursors []*spool.Cursor, err error) {
	for c := range s.cursors() {
		if c.Name() == name {
			cursors = append(cursors, c)
		}
	}
	if cursors == nil && !s.history.load().isHeir(name) {
		_, err = s.scheduler(name)
	}
	return cursors, err
}

func (s *Set) scheduler(name string) (*scheduler, error) {
	if k := s.plan.Load().schedulers[name]; k != nil {
		return k, nil
	}
	return nil, fmt.Errorf("%w: no upstream %q is configured; see 'sluice upstream list'", ErrUnknown, name)
}

// SetProfile puts one of an upstream's profiles into force. It stays, also across restarts, until
// the next call or until the settings name another one than they do now.
func (s *Set) SetProfile(name, profile string) error {
	s.operating.Lock()
	defer s.operating.Unlock()
	k, err := s.scheduler(name)
	if err != nil {
		return err
	}
	return k.chooseProfile(profile)
}

// RetryNow ends the back-off of every upstream, and has changed figures reported soon.
func (s *Set) RetryNow() {
	for _, sched := range s.plan.Load().schedulers {
		sched.sender.Load().contact.news.Store(true)
		sched.retryNow()
	}
}

// Transfer makes the backlog and the dead letters of one upstream those of another, which need not be
// configured yet, and returns the number of messages that wait now. It is durable on return.
//
// Each cursor is handed over when it has no lane: an orphan at once, any other when the settings drop its
// lane. Until then the first upstream keeps forwarding, so the heir continues exactly where it stops.
func (s *Set) Transfer(from, to string) (messages int64, err error) {
	s.operating.Lock()
	defer s.operating.Unlock()
	cursors, err := s.cursorsOf(from)
	if err != nil {
		return 0, err
	}
	if to == from {
		return 0, fmt.Errorf("%w: cannot transfer %s to itself", ErrUnknown, from)
	}
	if !upstreamName.MatchString(to) {
		return 0, fmt.Errorf("%w: %q: an upstream's name is 1 to 64 letters, digits, '-' and '_'", ErrUnknown, to)
	}
	plan, orphans := s.plan.Load(), &handover{from: from, to: to}
	for _, c := range cursors {
		topic := c.Queue().Topic()
		if s.leavesOut(to, c) {
			return 0, fmt.Errorf("the route from %s to %s has or had a filter and would leave messages out; transfer to a new name", topic, to)
		}
		if messages += before(c); !plan.rules.join(from, topic) {
			orphans.cursors = append(orphans.cursors, c)
		}
	}
	previous := s.history.load()
	if err := s.history.update(func(all records) { all.replaceHeir(from, to); all.setHeir(from, to); all.setHeir(to, "") }); err != nil {
		s.saveHistory(func(all records) { clear(all); maps.Copy(all, previous) })
		return 0, fmt.Errorf("cannot save the transfer: %w", err)
	}
	delete(s.releases, from)
	delete(s.releases, to)
	s.forgetRetiring(func(key laneKey, _ release) bool { return key.upstream == to })
	if err := s.o.Letters.Transfer(from, to); err != nil || orphans.cursors == nil {
		return messages, err
	}
	resume, _ := s.pause(s.forwardersOf([]*handover{orphans})) // a late batch finds its cursor gone, and is sent again
	defer resume()
	return messages, s.handOver([]*handover{orphans})
}

// Discard gives up all that waits for an upstream, and its dead letters; or with orphansOnly what
// no lane leads to it any more. It returns the number of messages. Each gap record is durable before
// its cursor moves. A batch in flight may still arrive. It cancels transfers from and to the upstream.
func (s *Set) Discard(ctx context.Context, name string, orphansOnly bool) (messages int64, err error) {
	s.operating.Lock()
	defer s.operating.Unlock()
	cursors, err := s.cursorsOf(name)
	if err != nil {
		return 0, err
	}
	for _, c := range cursors {
		if orphansOnly && s.plan.Load().rules.join(name, c.Queue().Topic()) {
			continue
		}
		n, err := s.giveUp(ctx, c)
		if messages += n; err != nil {
			return messages, err
		}
	}
	if !orphansOnly {
		if err := s.o.Letters.Discard(ctx, name); err != nil {
			return messages, err
		}
		s.releases[name] = release{how: discarded, when: time.Now()}
		s.saveHistory(func(all records) { all.setHeir(name, ""); all.replaceHeir(name, "") })
	}
	return messages, s.removeOrphans(name, cursors)
}

// giveUp moves a cursor to its queue's end, on record. Gap records themselves are not given up.
func (s *Set) giveUp(ctx context.Context, c *spool.Cursor) (int64, error) {
	q, at := c.Queue(), position{cursor: c}
	if f := s.forwarder(c.Name(), q); f != nil {
		defer f.wake()
		at = f.snapshot().position
	}
	if at.cursor != c || q.Topic() == streams.GapTopic {
		return 0, nil
	}
	for _, due := range s.revived(c.Name(), q) { // they have a gap already
		s.o.Streams.SettleRevived(q, due, 0)
	}
	for _, j := range s.replaysOf(c.Name(), q) {
		s.replays.remove(j)
		s.saveReplayProgress()
	}
	gap := streams.Gap{Topic: q.Topic(), Queue: q.ID(), From: c.Offset(), To: q.Max(), Cause: streams.Discarded, Upstream: c.Name()}
	if gap.Count = at.backlog(gap.To); gap.Count == 0 {
		return 0, nil
	}
	gap.Bytes, _ = s.measure(c, gap.Count)
	if err := s.o.Streams.Lost(ctx, gap); err != nil {
		return 0, fmt.Errorf("record the gap in %s/%d: %w", q.Topic(), q.ID(), err)
	}
	c.Advance(gap.To)
	return gap.Count, nil
}

// An Order is the body of an operator's call.
type Order struct {
	Upstream    string `json:"upstream"`
	Profile     string `json:"profile,omitempty"`
	To          string `json:"to,omitempty"`
	OrphansOnly bool   `json:"orphans_only,omitempty"`

	// For a replay. Since alone selects by the time of storing.
	Selection
	Topic     string `json:"topic,omitempty"` // a pattern; empty: all
	Unchanged bool   `json:"unchanged,omitempty"`
}

// An Outcome is the answer to an Order.
type Outcome struct {
	Messages int64 `json:"messages"`
	Table    bool  `json:"table,omitempty"` // a replay's upstream is one
}

// Mount adds GET /v1/upstreams, which answers with a Status, and below it POST profile, drain,
// transfer, discard, replay, dismiss and skip. They ask for no credentials.
func (s *Set) Mount(mux *http.ServeMux) {
	mux.Handle("GET /v1/upstreams", control.Handle(func(*http.Request) (any, error) { return s.Status(), nil }))
	mux.Handle("POST /v1/upstreams/skip", control.Handle(s.serveSkip))
	for verb, do := range map[string]func(context.Context, Order) (int64, error){
		"profile":  func(_ context.Context, o Order) (int64, error) { return 0, s.SetProfile(o.Upstream, o.Profile) },
		"drain":    func(ctx context.Context, o Order) (int64, error) { return s.Drain(ctx, o.Upstream) },
		"transfer": func(_ context.Context, o Order) (int64, error) { return s.Transfer(o.Upstream, o.To) },
		"discard":  func(ctx context.Context, o Order) (int64, error) { return s.Discard(ctx, o.Upstream, o.OrphansOnly) },
		"dismiss":  func(_ context.Context, o Order) (int64, error) { return s.Dismiss(o.Upstream) },
		"replay": func(ctx context.Context, o Order) (int64, error) {
			if o.Since.IsZero() {
				return 0, control.Errorf(http.StatusBadRequest, "a replay needs the field \"since\"")
			}
			if o.Until.IsZero() && o.Origin == "" && !o.Unchanged {
				return s.Replay(ctx, o.Upstream, o.Topic, o.Since)
			}
			return s.ReplaySelection(ctx, o.Upstream, o.Topic, o.Selection, o.Unchanged)
		},
	} {
		mux.Handle("POST /v1/upstreams/"+verb, control.Handle(func(r *http.Request) (any, error) {
			var o Order
			if err := control.Read(r, &o); err != nil {
				return nil, err
			}
			n, err := do(r.Context(), o)
			s.o.Logger.Info("an operator has run a command", "order", verb, "upstream", o.Upstream, "to", o.To+o.Profile, "messages", n, "err", err)
			if errors.Is(err, ErrUnknown) {
				err = control.Errorf(http.StatusBadRequest, "%v", err)
			}
			sched := s.plan.Load().schedulers[o.Upstream]
			return Outcome{n, verb == "replay" && sched != nil && sched.sender.Load().Rows != nil}, err
		}))
	}
}
