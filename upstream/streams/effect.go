package streams

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// An Effect is what a change of settings does to messages that are held.
type Effect struct {
	Stream   string `json:"stream"`
	Messages int64  `json:"messages"` // that it concerns
	Bytes    int64  `json:"bytes"`
	What     string `json:"what"`              // becomes of them, as the end of a sentence
	Loses    bool   `json:"loses,omitempty"`   // some or all of them are given up
	Refused  bool   `json:"refused,omitempty"` // Check does not let it happen
}

// String is one line for an operator.
func (e Effect) String() string {
	return fmt.Sprintf("stream %s: %d messages (%d bytes) %s", e.Stream, e.Messages, e.Bytes, e.What)
}

// A load is what a stream would hold.
type load struct {
	amount
	oldest  clock.Age
	changed bool // it gets messages or another policy
}

// Effects says what Apply would do to held messages, sorted by stream. It has no effect.
func (t *Table) Effects(s Settings) []Effect {
	index := s.Index()
	policies := index.policies
	for i := range policies {
		policies[i] = policies[i].WithDefaults(t.maxBytes)
	}
	loads, sums := make([]load, len(policies)), map[Effect]amount{}
	t.mu.Lock()
	for _, a := range t.list {
		if a.held.messages == 0 {
			continue
		}
		i := index.position(a.queue.Topic())
		if t.fateLocked(a, s, index, &policies[i], sums) {
			l, age := loads[i], t.Age(a.first)
			age = clock.Age{Certain: max(age.Certain, l.oldest.Certain), Apparent: max(age.Apparent, l.oldest.Apparent)}
			loads[i] = load{l.plus(a.held), age, l.changed || !reflect.DeepEqual(a.stream.Policy(), &policies[i])}
		}
	}
	t.mu.Unlock()
	for i, l := range loads {
		if l.changed {
			sums[l.under(&policies[i])] = l.amount
		}
	}
	var effects []Effect
	for e, sum := range sums {
		e.Messages, e.Bytes = sum.messages, sum.bytes
		effects = append(effects, e)
	}
	slices.SortFunc(effects, func(a, b Effect) int { return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.What, b.What)) })
	return effects
}

// fateLocked adds to sums what becomes of an account's messages, and says whether they come under next.
func (t *Table) fateLocked(a *account, s Settings, index *Index, next *Policy, sums map[Effect]amount) bool {
	name := a.stream.Policy().Name
	add := func(e Effect, some amount) {
		e.Stream = name
		sums[e] = sums[e].plus(some)
	}
	if how := s.Removed[name]; !index.Has(name) && how != Transfer {
		switch {
		case how == Discard:
			add(Effect{What: "are discarded", Loses: true}, a.held)
		case how == Drain || t.layout.Load().draining[a.queue.Topic()] != nil:
			add(Effect{What: "drain under the old policy"}, a.held)
		default:
			add(Effect{Refused: true, What: fmt.Sprintf(
				"are held and the stream is removed; say what becomes of them with sidecar.removed_streams: {drain: [%s]}, or transfer, or discard", name)}, a.held)
		}
		return false
	}
	if next.Name != name {
		add(Effect{What: "move to stream " + next.Name}, a.held)
	}
	if next.Order == LatestWins && a.stream.Policy().Order != LatestWins {
		add(Effect{What: "may be superseded by later ones with their key", Loses: true}, a.held)
	}
	for group, c := range groupCursors(a.queue) {
		if n := a.tail.Next - c.Offset(); n > 0 && !slices.Contains(next.RetainFor, group) {
			add(Effect{What: "are no longer held for group " + group, Loses: true}, amount{n, a.held.bytes / a.held.messages * n})
		}
	}
	return true
}

func (l load) under(p *Policy) Effect {
	e := Effect{Stream: p.Name, What: "are kept under its new settings"}
	switch lifetime, cause := p.lifetime(); {
	case !p.fits(l.amount) && p.WhenFull == DropOldest:
		e.What, e.Loses = "are over its limits: the oldest are dropped", true
	case lifetime > 0 && cause.counted(l.oldest) >= lifetime:
		e.What, e.Loses = fmt.Sprintf("have waited up to %v: those older than %v are dropped", cause.counted(l.oldest).Round(time.Second), lifetime), true
	case !p.fits(l.amount) || p.MaxAge > 0 && l.oldest.Certain >= p.MaxAge:
		e.What = "are over its limits: they are kept, and it is full until they are delivered"
	}
	return e
}
