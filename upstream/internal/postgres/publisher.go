package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/pgtarget"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// maxRequestBytes ends a request, whose bodies may have been compressed in the spool.
const maxRequestBytes = 8 << 20

// A publisher sends one batch of the core.
type publisher struct {
	d        *Driver
	ctx      context.Context
	transfer *forward.Transfer
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{d, ctx, t}
}

func (p *publisher) Connect([]message.Message) (forward.Caps, error) {
	t := p.transfer
	if t.Source.Topic == forward.GapTopic && t.Source.Spooled() && !p.d.ownsTable() { // a statement would take them for data
		return forward.Caps{}, cmp.Or(p.d.refresh(p.ctx), forward.ErrUnwanted) // during an outage, gaps stay open
	}
	if t.State.Ticket == 0 {
		cursor, err := p.d.open(p.ctx, p.d.Ledger().SourceName(&t.State.Note))
		if err != nil {
			return forward.Caps{}, err
		}
		t.Resume(p.d.site, &cursor)
	}
	return forward.Caps{Dedup: forward.DedupCursor}, nil
}

// Prepare makes rows of the messages up to the first that cannot join them.
func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	var rows encoder = new(jsonArray)
	if p.d.ownsTable() {
		rows = new(columnArrays)
	}
	r, edge, n := new(row), []byte(p.d.Ledger().Edge()), 0
	for ; n < len(ms) && rows.size() < maxRequestBytes; n++ {
		if err := r.fill(p.transfer, &ms[n], edge); err != nil && n == 0 {
			return nil, err
		} else if err != nil {
			break
		}
		rows.add(r)
	}
	last := &ms[n-1]
	return &request{publisher: p, slots: slots[:n], store: rows.command(p.d.statement), next: last.QueueOffset + 1, fingerprint: cargo.Fingerprint(last)}, nil
}

func (p *publisher) Close() {}

// A request is one transaction with rows and their cursor.
type request struct {
	*publisher
	slots             []forward.Slot
	store             command
	next, fingerprint int64 // of the cursor after it
	err               error
}

func (r *request) Send() (n int, err error) {
	err = r.commit()
	if hasCode(err, undefinedTable) && r.d.ownsTable() {
		err = r.d.createAndRetry(r.ctx, r.d.createTable, r.commit)
	}
	r.err = err
	return len(r.slots), err
}

// commit runs the transaction, and gives the slots its outcome.
func (r *request) commit() error {
	d, st := r.d, r.transfer.State
	source := d.Ledger().SourceName(&st.Note)
	advance := command{
		sql:        d.cursors.advance,
		parameters: text(d.Ledger().Edge(), source, decimal(st.Ticket), decimal(st.Next), decimal(r.next), decimal(r.fingerprint)),
	}
	sent, err := d.transact(r.ctx, advance, r.store)
	response, aborted := errors.AsType[*serverError](err)
	switch {
	case err == nil:
		forward.Mark(r.slots, forward.Stored)
		st.Next = r.next
		d.positions.record(source, r.next)
		return nil
	case !aborted:
		if sent {
			forward.Mark(r.slots, forward.Unknown)
		}
		return err
	}
	forward.Mark(r.slots, forward.Refused)
	switch {
	case response.command > 0:
		return d.refusal(response)
	case isFenced(response):
		return fmt.Errorf("%w: the cursor in the table %s has changed", forward.ErrFenced, pgtarget.CursorTable)
	}
	return fmt.Errorf("cannot advance a cursor in the table %s: %w", pgtarget.CursorTable, err)
}

func (r *request) Wait() {}

func (r *request) Settle() forward.Response { return forward.Response{Err: r.err} }
