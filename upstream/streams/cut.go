package streams

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/spool"
)

// A cut says for some queues before which offset their messages are to be given up.
type cut map[*account]int64

func (c cut) queues() (all []*spool.Queue) {
	for a := range c {
		all = append(all, a.queue)
	}
	return all
}

// cutAtOnce bounds the messages of a cut of the oldest, so that nobody waits long for one.
const cutAtOnce = 1 << 20

// giveUp is the one way in which a Table removes held messages. Called with work held. Line by
// line, and what a power cut after each leaves:
//
//	log flushed                all messages, no gap
//	acknowledgements saved     the same
//	gaps and floors written    the gaps; a start moves the cursors to the floors
//	cursors moved              the same; the spool deletes only what they have durably passed
func (t *Table) giveUp(c cut, cause Cause) error { return t.giveUpOrSuspend(c, cause, 0) }

// giveUpOrSuspend is giveUp. With a ttl, it writes a Suspension together with each gap.
func (t *Table) giveUpOrSuspend(c cut, cause Cause, ttl time.Duration) error {
	gaps := t.gapsOf(c, cause)
	if len(gaps) == 0 {
		return nil
	}
	if err := commit.Barrier(context.Background(), t.spool); err != nil {
		return err
	}
	if t.o.BeforeDrop != nil {
		t.o.BeforeDrop(c.queues())
	}
	known := len(t.ledger.read().waiting())
	err := t.ledger.write(func(b *book) {
		for _, g := range gaps {
			if g.Count == 0 { // all are unchanged
				continue
			}
			t.record(b, g)
			if ttl > 0 {
				b.suspend(g, ttl)
			}
		}
		for a, to := range c {
			if _, last, err := t.spool.Measure(a.queue, to-1, to); err == nil && to > b.floor(a.queue).Offset {
				setIn(b.Floors, a.queue.Topic(), a.queue.ID(), floor{to, last})
			}
		}
	})
	if err != nil {
		return err
	}
	if len(t.ledger.read().waiting()) > known { // once, not for as long as the gap grows
		t.log.Warn("dropped messages; 'sluice gaps' lists them", "stream", gaps[0].Stream, "cause", cause)
	}
	for i := range gaps {
		t.forgetDropped(&gaps[i])
	}
	for a, to := range c {
		t.passFloor(a.queue, to)
		_ = t.survey(a) // the keeper tries again, and reports
	}
	t.creditArrivals()
	t.wake.Notify()
	return nil
}

// gapsOf returns a gap for each reader that a cut takes something from.
func (t *Table) gapsOf(c cut, cause Cause) (gaps []Gap) {
	for a, to := range c {
		t.followGroups(a)
		for _, cursor := range a.queue.Cursors() {
			if isSecond(cursor) {
				continue
			}
			if g := t.gapOf(cursor, to, cause); g.From < g.To {
				gaps = append(gaps, g)
			}
		}
	}
	slices.SortFunc(gaps, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue), cmp.Compare(b.Count, a.Count),
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Upstream, b.Upstream))
	})
	var counted *Gap
	for i := range gaps {
		g := &gaps[i]
		g.Again = counted != nil && g.Topic == counted.Topic && g.Queue == counted.Queue
		if g.Count > 0 {
			counted = g
		}
	}
	return gaps
}

// giveUpAll gives up all that was appended to some queues. Called with work held.
func (t *Table) giveUpAll(which func(*account) bool, cause Cause) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	c := cut{}
	for _, a := range t.those(which) {
		if c[a] = a.queue.Tail().Next; c[a] > a.queue.Max() {
			if err := cmp.Or(commit.Barrier(ctx, t.spool), a.queue.Wait(ctx, c[a]-1)); err != nil {
				return fmt.Errorf("wait for the last messages of %s/%d: %w", a.queue.Topic(), a.queue.ID(), err)
			}
		}
	}
	return t.giveUp(c, cause)
}

// restoreFloors finishes at a start what giveUp began, and forgets floors that say nothing any more.
func (t *Table) restoreFloors() {
	b := t.ledger.read() // nobody else has it yet
	for topic, floors := range b.Floors {
		for id, f := range floors {
			if q := t.spool.LookupQueue([]byte(topic), id); q != nil {
				if f.Offset <= q.Min() { // nothing else shows that the cursors have passed these without an acknowledgement
					continue
				}
				if _, last, err := t.spool.Measure(q, f.Offset-1, f.Offset); err == nil && last == f.Last {
					t.passFloor(q, f.Offset)
					continue
				}
			}
			delete(floors, id)
			if b.Suspended != nil {
				b.setSuspended(topic, id, nil)
			}
			t.ledger.unsaved = true
		}
		if len(floors) == 0 {
			delete(b.Floors, topic)
		}
	}
}

// DeleteTopic implements broker.Gate.
func (t *Table) DeleteTopic(topic string, remove func() error) error {
	defer t.wake.Notify()
	t.work.Lock()
	defer t.work.Unlock()
	its := func(a *account) bool { return a.queue.Topic() == topic }
	if err := t.giveUpAll(its, Deleted); err != nil { // the bulk, while other topics get their messages
		return err
	}
	t.fence.Lock()
	defer t.fence.Unlock()
	if err := t.giveUpAll(its, Deleted); err != nil { // sends that were under way
		return err
	}
	t.mu.Lock()
	for _, a := range t.list {
		if a.closed = its(a); a.closed {
			a.stream.references = newReferences(a.stream.Policy())
			a.bookLocked()
			a.acks.notify()
			delete(t.accounts, a.queue)
		}
	}
	t.list = slices.DeleteFunc(slices.Clone(t.list), its)
	t.mu.Unlock()
	t.ledger.note(func(b *book) {
		for i := range b.Gaps {
			b.Gaps[i].Former = b.Gaps[i].Former || b.Gaps[i].Topic == topic
		}
		delete(b.Floors, topic)
		delete(b.Suspended, topic)
	})
	return remove()
}
