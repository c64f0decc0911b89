package streams

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// countAtOnce is how many messages of old backlogs a start or a round counts: 5 MB of queues.
// Tests make it smaller.
var countAtOnce int64 = 1 << 18

// An account is what one queue holds.
//
//	passed by all | estimated by mean | exact |
//	            head               counted   tail.Next
//
// The estimated part is what was there before the account, or before a new reader. The keeper
// counts it from its end, so that no start waits for that.
type account struct {
	queue *spool.Queue

	moving sync.Mutex // held while head or counted are moved, which reads the queue; before Table.mu

	local bool // of a topic that is the engine's own matter, such as retries

	// Guarded by Table.mu.
	read          bool // the queue has cursors; without them it holds nothing
	closed        bool // its topic was deleted
	stream        *Stream
	head, counted int64
	tail          spool.Tail
	exact, mean   int64  // bytes
	first         int64  // log offset of the message at head; unplaced until it is known
	admitted      amount // on its way into the log
	held, coming  amount // its share of the stream's
	acks          *acks  // nil while there are none to remember and no send waits
}

const unplaced = math.MaxInt64

func isLocal(topic string) bool {
	return message.IsSystemTopic(topic) || strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DeadLetterPrefix)
}

func (t *Table) lookup(q *spool.Queue) *account {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.accounts[q]
}

func (t *Table) all() []*account {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.list
}

// those returns the accounts that keep, which is called under mu, is true for.
func (t *Table) those(keep func(*account) bool) (list []*account) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.list {
		if keep(a) {
			list = append(list, a)
		}
	}
	return list
}

// open returns the account of a queue. It makes the cursors of its readers first, so that there
// is no moment in which a message is there and nothing holds it.
func (t *Table) open(q *spool.Queue) (*account, error) {
	names := slices.Clone(t.o.Readers(q.Topic()))
	for _, group := range t.Of(q.Topic()).Policy().groupsOf(q.Topic()) {
		names = append(names, GroupCursor+group)
	}
	for _, name := range names {
		if _, err := t.spool.Cursor(name, q, q.Min()); err != nil {
			return nil, fmt.Errorf("hold the messages of %s/%d for %s: %w", q.Topic(), q.ID(), name, err)
		}
	}
	t.mu.Lock()
	a := t.accounts[q]
	if a == nil {
		tail := q.Tail()
		a = &account{
			queue: q, local: isLocal(q.Topic()), stream: t.Of(q.Topic()), read: len(q.Cursors()) > 0,
			tail: tail, head: tail.Next, counted: tail.Next, first: unplaced,
		}
		t.accounts[q], t.list = a, append(t.list, a)
	}
	t.mu.Unlock()
	_ = t.survey(a) // the keeper tries again, and reports
	return a, nil
}

// followTailLocked takes in what was appended.
func (a *account) followTailLocked() {
	tail := a.queue.Tail()
	a.exact += tail.Bytes - a.tail.Bytes
	a.tail = tail
}

// bookLocked brings the stream's sums up to date with the account.
func (a *account) bookLocked() {
	var held, coming amount
	if a.read && !a.closed {
		held, coming = amount{a.tail.Next - a.head, a.exact + (a.counted-a.head)*a.mean}, a.admitted
	}
	s := a.stream
	if held.bytes+coming.bytes < a.held.bytes+a.coming.bytes || held.messages < a.held.messages {
		s.relievedLocked()
	}
	s.held, s.coming = s.held.plus(held).minus(a.held), s.coming.plus(coming).minus(a.coming)
	a.held, a.coming = held, coming
	if s.held.messages == 0 {
		s.oldest = clock.Age{}
	}
}

func (a *account) moveLocked(to *Stream) {
	from := a.stream
	from.held, from.coming = from.held.minus(a.held), from.coming.minus(a.coming)
	to.held, to.coming = to.held.plus(a.held), to.coming.plus(a.coming)
	a.stream = to
}

// survey moves the head of an account to the cursor that is furthest behind.
func (t *Table) survey(a *account) error {
	a.moving.Lock()
	defer a.moving.Unlock()
	q, cursors := a.queue, a.queue.Cursors()
	t.mu.Lock()
	a.followTailLocked()
	was, counted, end, exact, first, mean := a.head, a.counted, a.tail.Next, a.exact, a.first, a.mean
	t.mu.Unlock()
	head, read := end, false
	for _, c := range cursors {
		if !retainsSuspended(c) {
			head, read = min(head, max(c.Offset(), q.Min())), true
		}
	}

	var passed int64
	var err error
	if head > counted && head < end {
		passed, _, err = t.spool.Measure(q, counted, head)
	}
	if head == end || err != nil { // nothing is left, or what is left has to be counted anew
		passed, counted = exact, end
	}
	if head != was {
		first = unplaced
	}
	if first == unplaced && head < min(end, q.DispatchedMax()) {
		sample := max(min(counted-head, q.DispatchedMax()-head, 256), 1)
		var bytes, at int64
		if bytes, at, err = t.spool.Measure(q, head, head+sample); err == nil {
			first, mean = at, bytes/sample
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	a.head, a.counted, a.exact, a.first, a.mean, a.read = head, max(counted, head), a.exact-passed, first, mean, read
	a.bookLocked()
	if head != was {
		a.acks.notify()
	}
	return unlessGone(err)
}

// count makes up to so many of the estimated messages exact, and returns how many it did.
func (t *Table) count(a *account, most int64) (int64, error) {
	a.moving.Lock()
	defer a.moving.Unlock()
	from, to := max(a.head, a.counted-most), a.counted // nobody changes them without moving
	if from >= to {
		return 0, nil
	}
	bytes, _, err := t.spool.Measure(a.queue, from, to)
	if err != nil {
		return 0, unlessGone(err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	a.counted, a.exact = from, a.exact+bytes
	a.bookLocked()
	return to - from, nil
}

// unlessGone drops the error of looking at messages that were passed and deleted meanwhile.
func unlessGone(err error) error {
	if errors.Is(err, spool.ErrGone) {
		return nil
	}
	return err
}
