package streams

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/spool"
)

// suspendedCursor retains the suspended messages of a queue. By its name it is no upstream's, and gets no gaps.
const suspendedCursor = GroupCursor + "/expired"

// A Suspension is a range of one reader's messages that have expired by a clock that is not confirmed. They have a gap
// and lie below the floor, but stay in the spool. If the clock steps back, they are revived: readable, and due for forwarding.
type Suspension struct {
	Upstream string        `json:"upstream,omitempty"` // empty for a local group
	From     int64         `json:"from"`
	To       int64         `json:"to"`
	TTL      time.Duration `json:"ttl"`
	// Sequence numbers the message at From while it is revived, and is 0 otherwise. Offsets would not do for
	// upstreams that deduplicate, because a second step back revives earlier messages.
	Sequence int64  `json:"sequence,omitempty"`
	Stream   string `json:"stream"`          // of the gap
	Again    bool   `json:"again,omitempty"` // as the gap
}

func (s Suspension) revived() bool { return s.Sequence > 0 }

// due reports whether an upstream is to get the messages now.
func (s Suspension) due() bool { return s.revived() && s.Upstream != "" }

// split returns the parts before an offset and from it on. Either may be empty.
func (s Suspension) split(at int64) (before, after Suspension) {
	at = min(max(at, s.From), s.To)
	before, after = s, s
	before.To, after.From = at, at
	if s.revived() {
		after.Sequence += at - s.From
	}
	return before, after
}

// suspensions are those of one queue. Books share them, so they are replaced, never changed.
type suspensions []Suspension

// with returns a copy that has more, joined to the ranges that they continue.
func (l suspensions) with(more ...Suspension) suspensions {
	l = slices.Clone(l)
	for _, s := range more {
		i := slices.IndexFunc(l, func(other Suspension) bool {
			other.From, other.To = other.To, s.To
			return other == s && !s.revived()
		})
		if i >= 0 {
			l[i].To = s.To
		} else if s.From < s.To {
			l = append(l, s)
		}
	}
	return l
}

func (b *book) suspended(q *spool.Queue) suspensions { return b.Suspended[q.Topic()][q.ID()] }

func (b *book) setSuspended(topic string, queue int32, l suspensions) {
	setIn(b.Suspended, topic, queue, l)
	if len(l) == 0 {
		delete(b.Suspended[topic], queue)
	}
	if len(b.Suspended[topic]) == 0 {
		delete(b.Suspended, topic)
	}
}

// suspend keeps the messages of a gap. It is called before the floor rises.
func (b *book) suspend(g Gap, ttl time.Duration) {
	from := max(g.From, b.Floors[g.Topic][g.Queue].Offset)
	s := Suspension{Upstream: g.Upstream, From: from, To: g.To, TTL: ttl, Stream: g.Stream, Again: g.Again}
	b.setSuspended(g.Topic, g.Queue, b.Suspended[g.Topic][g.Queue].with(s))
}

// endSuspensions makes the chosen ones final, and reports whether there were any.
func (b *book) endSuspensions(chosen func(topic string, s Suspension) bool) (ended bool) {
	for topic, queues := range b.Suspended {
		for id, l := range queues {
			rest := slices.DeleteFunc(slices.Clone(l), func(s Suspension) bool { return chosen(topic, s) })
			ended = ended || len(rest) < len(l)
			b.setSuspended(topic, id, rest)
		}
	}
	return ended
}

// reviewSuspensions makes the suspensions follow the clock. Sequences are durable before anything is sent with them.
// The caller holds work.
func (t *Table) reviewSuspensions() error {
	defer t.retainSuspended()
	now, changed := t.ledger.read(), map[*spool.Queue]suspensions{}
	// The clock only helps a ledger that was lost to begin beyond the old one.
	sequence := max(now.NextSequence, t.o.Now().UnixMicro(), 1)
	for topic, queues := range now.Suspended {
		for id, l := range queues {
			q := t.spool.Queue(topic, id)
			var next suspensions
			for _, s := range l {
				expired, alive, err := t.review(q, s)
				if err != nil {
					return fmt.Errorf("cannot tell the age of expired messages in %s/%d: %w", topic, id, err)
				}
				if !alive.revived() {
					alive.Sequence, sequence = sequence, sequence+alive.To-alive.From
				}
				next = next.with(expired, alive)
			}
			if !slices.Equal(l, next) {
				changed[q] = next
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return t.ledger.write(func(b *book) {
		b.NextSequence = sequence
		for q, l := range changed {
			b.setSuspended(q.Topic(), q.ID(), l)
		}
	})
}

// review splits s into the messages that seem expired now and the others. Both are empty once the expiry is certain.
func (t *Table) review(q *spool.Queue, s Suspension) (expired, alive Suspension, failure error) {
	ageOf := func(offset int64) clock.Age {
		_, at, err := t.spool.Measure(q, offset, offset+1)
		if err != nil {
			failure = cmp.Or(failure, unlessGone(err))
			return clock.Age{Certain: s.TTL, Apparent: s.TTL}
		}
		return t.Age(at)
	}
	newest, first := ageOf(s.To-1), s.To
	if newest.Certain >= s.TTL {
		return Suspension{}, Suspension{}, failure
	}
	if newest.Apparent < s.TTL {
		first = s.From + int64(sort.Search(int(s.To-s.From), func(i int) bool { return ageOf(s.From+int64(i)).Apparent < s.TTL }))
	}
	expired, alive = s.split(first)
	expired.Sequence = 0
	return expired, alive, failure
}

// passFloor moves the readers of q to its floor. It retains the suspended messages below that, and hides all before
// the first revived one. The caller holds work.
func (t *Table) passFloor(q *spool.Queue, floor int64) {
	l := t.ledger.read().suspended(q)
	if len(l) == 0 {
		q.GiveUp(floor)
		return
	}
	retained, readable := floor, floor
	for _, s := range l {
		retained = min(retained, s.From)
		if s.revived() {
			readable = min(readable, s.From)
		}
	}
	t.retaining = true
	_, _ = t.spool.Cursor(suspendedCursor, q, retained) // fails only if the spool is closed
	for _, c := range q.Cursors() {
		if retainsSuspended(c) {
			c.Advance(retained)
		} else {
			c.Advance(floor)
		}
	}
	q.ShowFrom(readable)
	if readable < floor {
		t.revivals.Notify()
	}
}

func retainsSuspended(c *spool.Cursor) bool { return c.Name() == suspendedCursor }

// retainSuspended brings the spool into line with the ledger's suspensions. The caller holds work.
func (t *Table) retainSuspended() {
	if !t.retaining {
		return
	}
	t.retaining = false
	var released []*spool.Queue
	for _, a := range t.all() {
		q := a.queue
		if !slices.ContainsFunc(q.Cursors(), retainsSuspended) {
			continue
		}
		t.passFloor(q, t.Floor(q))
		if len(t.ledger.read().suspended(q)) == 0 {
			released = append(released, q)
		}
	}
	if len(released) > 0 {
		_ = t.spool.RemoveCursors(suspendedCursor, released...) // the spool retries the save
	}
}

// shedSuspended frees the space of suspended messages, and reports whether there were any. Those that are due are a
// backlog like any other, so they go only from a stream that drops its oldest. The caller holds work.
func (t *Table) shedSuspended() bool {
	if !t.hasSheddable() {
		return false
	}
	t.ledger.note(func(b *book) { b.endSuspensions(t.mayShed) })
	t.retainSuspended()
	t.wake.Notify()
	return true
}

func (t *Table) hasSheddable() bool {
	b := t.ledger.read()
	return len(b.Suspended) > 0 && b.clone().endSuspensions(t.mayShed)
}

func (t *Table) mayShed(topic string, s Suspension) bool {
	return !s.due() || t.agreed(t.Of(topic)).sheds
}

// Revivals receives now and then while there are revived messages. It is for one receiver.
func (t *Table) Revivals() <-chan struct{} { return t.revivals }

// Revived returns the ranges of q that are due for forwarding, in the order in which they must be sent. It takes no lock.
func (t *Table) Revived(q *spool.Queue) (due []Suspension) {
	for _, s := range t.ledger.read().suspended(q) {
		if s.due() {
			due = append(due, s)
		}
	}
	slices.SortFunc(due, func(a, b Suspension) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return due
}

// SettleRevived ends the suspension of a leading part of a result of Revived, and credits its gap with the messages
// that have arrived. If a crash loses that, they are sent again with the same sequences.
func (t *Table) SettleRevived(q *spool.Queue, done Suspension, arrived int64) {
	defer t.wake.Notify()
	t.work.Lock()
	defer t.work.Unlock()
	t.ledger.note(func(b *book) {
		var rest suspensions
		for _, s := range b.suspended(q) {
			if s.Upstream != done.Upstream {
				rest = append(rest, s)
				continue
			}
			before, _ := s.split(done.From)
			_, after := s.split(done.To)
			rest = rest.with(before, after)
		}
		b.setSuspended(q.Topic(), q.ID(), rest)
		b.creditRevived(q, done, arrived)
	})
	_ = t.ledger.flush() // the keeper tries again, and reports
}

func (b *book) creditRevived(q *spool.Queue, done Suspension, arrived int64) {
	kind := Gap{Stream: done.Stream, Topic: q.Topic(), Queue: q.ID(), Cause: Expired, Upstream: done.Upstream, Again: done.Again}
	for i := range b.Gaps {
		g := &b.Gaps[i]
		n := min(arrived, min(g.To, done.To)-max(g.From, done.From))
		if n > 0 && g.sameKind(&kind) {
			b.credit(g, n)
			arrived -= n
		}
	}
	b.sum(&kind, Loss{Arrived: arrived}) // of gaps that the book has forgotten or condensed
}
