package forward

import (
	"context"
	"errors"
)

// A CursorQuery describes a cursor at which a receiver has acknowledged messages of a source.
type CursorQuery struct {
	Ledger *Ledger
	Note   *Note
	// The cursor's place. LeftAt is 0 if the source still uses it.
	PreviousSite
	// Unchecked means that messages were sent before the process started, and no cursor has settled them yet.
	Unchecked bool
}

// ReadCursor reads a cursor, which fences its earlier requests. No batch of its source starts meanwhile. ErrNoCursor
// means that the process in Cursor.Boot has no cursor that continues the one in question.
type ReadCursor func() (Cursor, error)

// checkSource looks for a loss at the current and the previous cursor of a source. It holds no State across a network
// call, where a batch that is canceled would have to wait for it.
func (c *Core) checkSource(ctx context.Context, r *round, st *State) {
	if !st.tryLock() {
		r.skipped = true
		return
	}
	st.recoverTail(c.questions.Queued)
	n, sending, hasCursor, unchecked := st.Note, st.inFlight > 0, st.hasCursor(), st.unchecked()
	st.unlock()

	confirmed := func(q *CursorQuery, check func(*State, *Note, ReadCursor) error) bool {
		server := q.Site.Broker + " " + q.Site.Addr
		if failed, _ := r.outcome(server); failed {
			return false
		}
		read, err := c.questions.FindCursor(ctx, q)
		if err != nil {
			r.record(server, err)
		} else if read != nil {
			r.unconfirmed = true
			r.ask(server, func() error { return check(st, &n, read) })
		}
		return read == nil && err == nil
	}
	switch {
	case sending:
		r.skipped = true
	case !hasCursor, confirmed(&CursorQuery{st.ledger, &n, PreviousSite{Site: n.Site, Landed: n.Landed}, unchecked}, c.checkCursor):
		if st.tryLock() { // else its next request or the next pass does this
			st.applyPartitionLoss()
			st.unlock()
		} else {
			r.skipped = true
		}
	}
	if n.PreviousSite.Site.Broker != "" {
		confirmed(&CursorQuery{Ledger: st.ledger, Note: &n, PreviousSite: n.PreviousSite}, checkPreviousCursor)
	}
}

// checkCursor reads the cursor of an idle source, and applies it if the note is still n.
func (c *Core) checkCursor(st *State, n *Note, read ReadCursor) error {
	if !st.starting.TryLock() {
		return nil
	}
	defer st.starting.Unlock()
	st.lock()
	defer st.unlock()
	if st.inFlight > 0 || st.Note != *n {
		return nil
	}
	ticketed := st.Ticket != 0 && st.core == c.id
	st.Ticket = 0
	st.unlock()
	cursor, err := read()
	st.lock()
	if err != nil && !errors.Is(err, ErrNoCursor) || st.Note != *n {
		return err
	}
	// A cursor without a ticket is that of a former edge id, and may be a clone's by now.
	if err == nil && !c.checkLoss(st, &cursor) && cursor.Ticket != 0 {
		if ticketed && st.Site.Owns(&cursor) && cursor.Next == st.Next && cursor.Fingerprint == st.Fingerprint {
			st.Ticket = cursor.Ticket // the cursor has not moved, so Resume would find nothing
		}
		c.checkBehind(st, &cursor)
		st.adopt(&cursor)
	}
	st.Site.Boot = cursor.Boot
	st.applyPartitionLoss()
	return nil
}

// checkPreviousCursor reads the cursor that a source has left. The source may be sending to its current receiver.
func checkPreviousCursor(st *State, n *Note, read ReadCursor) error {
	cursor, err := read()
	st.lock()
	defer st.unlock()
	if err != nil && !errors.Is(err, ErrNoCursor) || st.PreviousSite != n.PreviousSite {
		return err
	}
	if err == nil {
		st.checkPrevious(&cursor)
	}
	st.PreviousSite.Site.Boot = cursor.Boot
	return nil
}

// hasCursor reports whether a receiver's cursor covers messages of the source that are not known to be lost.
func (s *State) hasCursor() bool {
	return s.Site.Broker != "" && (s.Landed > 0 || s.inherited > 0) && s.LostTo == 0
}

func (s *State) unchecked() bool { return s.inherited > s.Acked }

// checkInherited checks the cursors of a dead letter's queue, if that is still due after a crash. Once the
// letter has been sent and removed, its offset would look like a message that those cursors have lost.
func (c *Core) checkInherited(ctx context.Context, l *Ledger, letters Source) {
	for source := (Source{Topic: letters.Topic, Queue: letters.Queue, For: letters.For}); source.Spooled(); source.Track++ {
		st := l.lookup(source)
		if st == nil || c.questions.FindCursor == nil || st.starting.LockContext(ctx) != nil { // a pass may be reading it
			continue
		}
		st.lock()
		due := st.unchecked()
		st.unlock()
		st.starting.Unlock()
		if due {
			r := c.newRound()
			c.checkSource(ctx, r, st)
			r.wait()
		}
	}
}
