package landing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// ErrConflict rejects a message whose key or number was used for another request.
var ErrConflict = errcode.Errorf(protocol.MessageIllegal, errcode.KeyConflict,
	"a request with other content or parameters has already used this idempotency key or sequence number")

// ErrBusy says that an earlier request with the same cursor has no outcome yet. The caller must drop its request,
// append and settle those before it, wait with Claims.Waiter, and begin again.
var ErrBusy = errors.New("a request with the same cursor is in flight")

// ErrNotSaved is wrapped by the error of the first claim if the table's file cannot be created. Nothing was stored.
var ErrNotSaved = errors.New("cannot begin to deduplicate")

// Claims are the cursors that the requests of one append hold, from their check until the append's outcome is known.
// An append can wait for free space, so the table cannot be locked across it. For each request:
//
//	Begin
//	Repeated, for each mark of each message; then Add, unless the message is a repeat
//	Drop, if the request is rejected before the append
//
// Settle follows the append. One goroutine uses the Claims at a time. The zero value is ready.
type Claims struct {
	table   *Table
	held    []claim
	request int   // index in held of the current request's first
	from    int64 // the log's end before the first claim; guarded by table.mu
	last    Mark  // the first mark of the current request's last record
	busy    ID    // the cause of the last ErrBusy
}

// A claim is one cursor of one request.
type claim struct {
	cursor      ID
	latest      request // as the cursor will be after the append; only next and fingerprint
	known       bool    // the cursor has such a request
	ticket      int64   // the newest of a Position cursor
	mark        Mark    // of the last added record
	first, last int     // indexes of the added records in the batch; first is -1 if there is none
}

// A holder locates the claim on a cursor.
type holder struct {
	claims *Claims
	index  int
}

// Begin starts the next request.
func (c *Claims) Begin(t *Table) { c.table, c.request, c.last = t, len(c.held), Mark{} }

// Repeated claims the cursor of m, and reports whether a message with that mark is stored already,
// or was added to the current request.
func (c *Claims) Repeated(m Mark) (bool, error) {
	h, err := c.claim(m)
	switch {
	case err != nil:
		return false, err
	case m.Ticket != 0 && (m.Ticket != h.ticket || m.Sequence < h.latest.next):
		return false, ErrStale
	case m.Kind == Position || !h.known || m.Sequence >= h.latest.next:
		return false, nil
	case m.Fingerprint != h.latest.fingerprint:
		return false, ErrConflict
	}
	return true, nil
}

// HasKey reports whether a Key cursor is in the window, or a request with it is being appended.
func (t *Table) HasKey(cursor ID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, known := t.window(Key).get(cursor)
	_, inFlight := t.holders[cursor]
	return known || inFlight
}

func (c *Claims) claim(m Mark) (*claim, error) {
	if h := c.recent(m.Cursor); h != nil {
		return h, nil
	}
	t := c.table
	if t.saved.Load() == noSnapshot { // no seal may be in the log before its secret is on disk
		if err := t.saveFirst(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotSaved, err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if by, taken := t.holders[m.Cursor]; taken {
		if by.claims == c && by.index >= c.request {
			return &c.held[by.index], nil
		}
		c.busy = m.Cursor
		return nil, ErrBusy
	}
	if len(c.held) == 0 {
		c.from = t.logEnd()
	}
	h := claim{cursor: m.Cursor, first: -1}
	if m.Kind == Position {
		h.latest.next, h.ticket = t.cursors[m.Cursor].next, t.cursors[m.Cursor].ticket
	} else {
		h.latest, h.known = t.window(m.Kind).get(m.Cursor)
	}
	t.holders[m.Cursor] = holder{c, len(c.held)}
	c.held = append(c.held, h)
	return &c.held[len(c.held)-1], nil
}

// recent finds the usual claims of the current request without the table's lock: its first, and the newest two.
func (c *Claims) recent(id ID) *claim {
	for _, i := range [...]int{c.request, len(c.held) - 1, len(c.held) - 2} {
		if i >= c.request && i < len(c.held) && c.held[i].cursor == id {
			return &c.held[i]
		}
	}
	return nil
}

// Add notes that the batch's next record, whose index is given, has these marks, and appends them to its properties.
// Repeated has accepted each that is not zero. props is empty or ends with a separator.
//
// Properties that would be too long stay as they are. Such a message is recognized until the next crash.
func (c *Claims) Add(props []byte, record int, marks [2]Mark) []byte {
	if marks[0].Kind == 0 {
		marks = [2]Mark{marks[1]}
	}
	before := len(props)
	props = append(props, cargo.PropertyMark+"\x01"...)
	for i, m := range marks {
		switch {
		case m.Kind == 0:
			continue
		case i > 0:
			props = c.table.secret.appendInputMark(append(props, ','), m)
		case m.follows(c.last):
			props = append(props, continued...)
		default:
			props = c.table.secret.appendInputMark(props, m)
		}
		c.heldFor(m.Cursor).add(m, record)
	}
	if c.last = marks[0]; len(props) < message.MaxPropertiesLen-message.CRCSuffixLen {
		return append(props, 0x02)
	}
	c.last = Mark{}
	return props[:before]
}

// heldFor returns a claim that the current request has.
func (c *Claims) heldFor(id ID) *claim {
	if h := c.recent(id); h != nil {
		return h
	}
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return &c.held[c.table.holders[id].index]
}

func (h *claim) add(m Mark, record int) {
	if h.first < 0 {
		h.first = record
	}
	h.mark, h.last, h.known = m, record, true
	h.latest.next, h.latest.fingerprint = m.Sequence+1, m.Fingerprint
}

// Drop releases the cursors of the current request, whose records have left the batch.
func (c *Claims) Drop() { c.release(c.request, nil) }

// Settle moves the cursors past those records of the batch that were stored, and releases all.
func (c *Claims) Settle(batch *spool.Batch, stored func(record int) bool) {
	c.release(0, func(h *claim) {
		if h.first < 0 || !stored(h.first) {
			return
		}
		_, size := batch.Record(h.last)
		c.table.moveLocked(h.mark, batch.Result(h.first).PhysicalOffset, batch.Result(h.last).PhysicalOffset+int64(size))
	})
}

// Reset releases all cursors without moving them.
func (c *Claims) Reset() { c.release(0, nil) }

// release ends the claims from an index on, after passing each to settle, which may be nil.
func (c *Claims) release(from int, settle func(*claim)) {
	if from >= len(c.held) {
		return
	}
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := from; i < len(c.held); i++ {
		if settle != nil {
			settle(&c.held[i])
		}
		delete(t.holders, c.held[i].cursor)
	}
	c.held, c.request = c.held[:from], min(c.request, from)
	if t.released != nil {
		close(t.released)
		t.released = nil
	}
	t.wantIfFarBehind()
}

// Waiter returns a function that waits until the cursor of the last ErrBusy is free, or ctx ends. It does
// not use the Claims. Its caller must hold no claim, or two requests could wait for each other.
func (c *Claims) Waiter() func(ctx context.Context) error {
	t, id := c.table, c.busy
	return func(ctx context.Context) error {
		err := t.lockWhenFree(ctx, id)
		if err == nil {
			t.mu.Unlock()
		}
		return err
	}
}

// lockWhenFree locks the table at a moment when no request holds a cursor. After an error it is not locked.
func (t *Table) lockWhenFree(ctx context.Context, id ID) error {
	for {
		t.mu.Lock()
		if _, taken := t.holders[id]; !taken {
			return nil
		}
		if t.released == nil {
			t.released = make(chan struct{})
		}
		released := t.released
		t.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// settledToLocked returns a log offset before which every mark has moved its cursor.
func (t *Table) settledToLocked() int64 {
	end := t.logEnd()
	for _, by := range t.holders {
		end = min(end, by.claims.from)
	}
	return end
}

// saveFirst writes the first snapshot for a client, which must not wait out a suspension of the spool.
func (t *Table) saveFirst() error {
	if err := commit.WaitForResponse(context.Background(), t.o.Spool, t.logEnd(), commit.Flushed); err != nil {
		return err
	}
	return t.o.Spool.UseBallast(t.saver.Save)
}

// maxSearch bounds the bytes of log that Find reads for one cursor.
const maxSearch = 256 << 20

// Find calls found with the index and the record of each of the marks that Repeated has reported. The log must be
// committed up to them. It leaves out records that are deleted, or that are not of the cursor's latest request.
func (t *Table) Find(marks []Mark, found func(i int, v *message.View)) {
	for from := 0; from < len(marks); {
		n := 1
		for from+n < len(marks) && marks[from+n].Cursor == marks[from].Cursor && marks[from+n].Sequence > marks[from+n-1].Sequence {
			n++
		}
		t.findRun(marks[from:from+n], func(i int, v *message.View) { found(from+i, v) })
		from += n
	}
}

// findRun is Find for rising marks of one cursor.
func (t *Table) findRun(marks []Mark, found func(i int, v *message.View)) {
	t.mu.Lock()
	r, known := t.window(marks[0].Kind).get(marks[0].Cursor)
	t.mu.Unlock()
	if !known {
		return
	}
	reader, next := markReader{secret: &t.secret}, 0
	_ = t.o.Spool.EachRecord(r.first, func(v *message.View) bool { // an error only leaves records out
		has := reader.read(v)
		for _, m := range has {
			for next < len(marks) && m.Cursor == marks[next].Cursor && m.Sequence > marks[next].Sequence {
				next++
			}
		}
		if next < len(marks) && slices.Contains(has[:], marks[next]) {
			found(next, v)
			next++
		}
		return next < len(marks) && reader.end < min(r.end, r.first+maxSearch)
	})
}
