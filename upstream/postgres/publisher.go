package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// maxRequestRows divides a large batch, so that the sender encodes one part while the server stores another.
	maxRequestRows = 2048
	// maxRequestBytes ends a request, whose bodies may have been compressed in the spool.
	maxRequestBytes = 8 << 20
)

// A publisher sends one batch of the core.
type publisher struct {
	d        *Driver
	ctx      context.Context
	transfer *forward.Transfer
	ahead    encoded // the next request, unless the last one has failed
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{d: d, ctx: ctx, transfer: t}
}

func (p *publisher) Connect(ms []message.Message) (forward.Caps, error) {
	t := p.transfer
	if t.Source.Topic == forward.GapTopic && t.Source.Spooled() && !p.d.ownsTable() { // a statement would take them for data
		return forward.Caps{}, cmp.Or(p.d.refresh(p.ctx), forward.ErrUnwanted) // during an outage, gaps stay open
	}
	t.State.FindsCopies = true
	if t.State.Ticket == 0 {
		cursor, err := p.d.open(p.ctx, t.SourceName(), t.State.Parent)
		if err == nil {
			cursor, err = p.followPeers(cursor, ms[0].QueueOffset)
		}
		if err == nil {
			err = p.findFormerStore(&cursor)
		}
		if err != nil {
			return forward.Caps{}, err
		}
		t.Resume(p.d.site, &cursor)
	}
	return forward.Caps{Dedup: forward.DedupCursor, DryRuns: true}, nil
}

func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	e := p.ahead
	if p.ahead = (encoded{}); len(e.messages) == 0 || &e.messages[0] != &ms[0] || len(e.messages) > len(ms) {
		e = p.encode(ms)
	}
	n := len(e.messages)
	if n == 0 {
		return nil, e.rejection
	}
	r := &request{publisher: p, encoded: e, slots: slots[:n], rest: ms[n:]}
	return r, r.leaveOutCopies()
}

// encoded is the rows of one request.
type encoded struct {
	messages  []message.Message
	store     []command
	rejection error // of the next message, or nil
}

// encode makes rows of the messages up to the first that cannot join them.
func (p *publisher) encode(ms []message.Message) (e encoded) {
	ms = ms[:min(len(ms), maxRequestRows)]
	var rows encoder = new(jsonArray)
	if p.d.ownsTable() {
		rows = new(columnArrays)
	}
	r, edge, n := new(row), []byte(p.d.Ledger().Edge()), 0
	for ; n < len(ms) && rows.size() < maxRequestBytes; n++ {
		if e.rejection = r.fill(p.transfer, &ms[n], edge); e.rejection != nil {
			break
		}
		rows.add(r)
	}
	if n > 0 {
		e.messages, e.store = ms[:n], rows.commands(p.d.statement)
	}
	return e
}

func (p *publisher) Close() { p.ahead = encoded{} }

// A request is one transaction with rows and their cursor.
type request struct {
	*publisher
	encoded
	slots  []forward.Slot
	rest   []message.Message // of the batch
	copies []int             // indexes of the messages that are left out, because the table has them
	guards []command         // fail if that is no longer all of them
	err    error
}

func (r *request) Send() (n int, err error) {
	if len(r.rest) > 0 {
		var encoding sync.WaitGroup
		encoding.Go(func() { r.ahead = r.encode(r.rest) })
		defer encoding.Wait()
	}
	if r.transfer.Probe {
		r.err = r.dryRun()
	} else if r.d.ownsTable() {
		r.err = r.d.withTable(r.ctx, r.d.rows, r.commit)
	} else {
		r.err = r.commit()
	}
	return len(r.slots), r.err
}

// dryRun finds out whether the server would store the rows. It checks deferred constraints too, and leaves the cursor alone.
func (r *request) dryRun() error {
	forward.Mark(r.slots, forward.Refused)
	commands := append(slices.Clip(r.store), command{sql: "SET CONSTRAINTS ALL IMMEDIATE"})
	_, err := r.d.transactUntil(r.ctx, "ROLLBACK", commands)
	if response, aborted := errors.AsType[*serverError](err); aborted {
		return r.d.refusal(response)
	}
	r.slots[0].Partial = err == nil
	return err
}

// commit runs the transaction, and gives the slots its outcome.
func (r *request) commit() error {
	d, st := r.d, r.transfer.State
	source, last := r.transfer.SourceName(), &r.messages[len(r.messages)-1]
	to := forward.Cursor{Next: last.QueueOffset + 1, Fingerprint: cargo.Fingerprint(last)}
	cursors, own := r.withGuards(d.advance(source, &forward.Cursor{Ticket: st.Ticket, Next: st.Next}, &to))
	cursors = append(cursors, r.guards...)
	sent, err := d.transact(r.ctx, append(cursors, r.store...)...)
	response, aborted := errors.AsType[*serverError](err)
	switch {
	case err == nil:
		forward.Mark(r.slots, forward.Stored)
		for _, i := range r.copies {
			r.slots[i].Status = forward.Duplicate
		}
		st.Next = to.Next
		d.positions.record(source, to.Next)
		d.division.stored(source, to.Next)
		d.checked.Store(true)
		return nil
	case !aborted:
		if sent {
			forward.Mark(r.slots, forward.Unknown)
		}
		return err
	}
	forward.Mark(r.slots, forward.Refused)
	switch {
	case response.command >= len(cursors), response.command >= len(cursors)-len(r.guards) && response.Code == undefinedTable:
		d.division.refused(source, len(r.messages), to.Next, response)
		return d.refusal(response)
	case response.command != own && isFenced(response):
		return fmt.Errorf("%w: another upstream has stored the messages in this table", forward.ErrRestart)
	}
	return cursorFailed(err)
}

func (r *request) Wait() {}

func (r *request) Settle() forward.Response { return forward.Response{Err: r.err} }
