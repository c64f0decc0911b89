package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// This file finds the losses of idle sources. A restore need not break a connection, so the cursors are read regularly.

// inspectionInterval also keeps one connection in use.
const inspectionInterval = time.Minute

// positions is a copy of the edge's cursors. It only selects those that are worth opening, so a race between a read and a
// commit costs a needless request, or delays a check until the next read.
type positions struct {
	current atomic.Bool            // nothing has cast doubt on the last read
	started atomic.Pointer[string] // when the server of the last transaction did
	boot    atomic.Int64           // of the last cursor that was opened
	reading longlock.Attempt

	mu    sync.Mutex
	store string
	next  map[string]int64 // by source
}

// record notes a cursor's position, and reports whether it has gone back.
func (p *positions) record(source string, next int64) (behind bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil {
		p.next = map[string]int64{}
	}
	behind, p.next[source] = next < p.next[source], next
	return behind
}

func (p *positions) get(source string) (store string, next int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.store, p.next[source]
}

func (p *positions) sum() (sum int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, next := range p.next {
		sum += next
	}
	return sum
}

// update applies the rows of cursorTable.list, which was asked with a sum.
func (p *positions) update(store string, asked int64, rows [][]string) error {
	next := map[string]int64{}
	for _, row := range rows {
		var n int64
		if len(row) == 0 || !scan(row[1:], &n) {
			return errUnexpected
		}
		next[row[0]] = n
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.store = store; next[""] != asked {
		delete(next, "")
		p.next = next
	}
	return nil
}

// Questions implements forward.Auditor.
func (d *Driver) Questions() forward.Questions {
	return forward.Questions{
		Inspect: func(context.Context) {
			d.positions.current.Store(false)
			d.pool.closeIdle(1)
		},
		NextInspection: func(last, _ time.Time) time.Time { return last.Add(inspectionInterval) },
		FindCursor:     d.findCursor,
		OneReceiver:    true,
	}
}

// suspectLoss has the cursors read soon.
func (d *Driver) suspectLoss() {
	d.positions.current.Store(false)
	d.AuditNow()
}

// noteStart suspects a loss if the server has another start time than before.
func (d *Driver) noteStart(started string) {
	if before := d.positions.started.Swap(&started); before != nil && *before != started {
		d.suspectLoss()
	}
}

// refresh reads the cursors unless their copy is current.
func (d *Driver) refresh(ctx context.Context) error {
	return d.positions.reading.Do(ctx, func() (err error) {
		if d.positions.current.Swap(true) {
			return nil
		}
		if err = d.readPositions(ctx); errors.As(err, new(*connectionError)) { // it may have ended while it was idle
			d.positions.current.Store(true)
			err = d.readPositions(ctx)
		}
		if err != nil {
			d.positions.current.Store(false)
		}
		return err
	})
}

func (d *Driver) readPositions(ctx context.Context) error {
	var identity, rows [][]string
	sum := d.positions.sum()
	_, err := d.transact(ctx, command{sql: d.cursors.identify, rows: &identity}, command{sql: d.cursors.list, parameters: text(d.Ledger().Edge(), decimal(sum)), rows: &rows})
	if response, responded := errors.AsType[*serverError](err); responded && response.Code != undefinedTable {
		return fmt.Errorf("cannot read the table %s: %w", pgtarget.CursorTable, err)
	} else if err != nil && !responded {
		return err
	}
	if err != nil { // the table is missing
		return d.positions.update("", sum, nil)
	}
	d.cursors.found()
	return d.positions.update(storeOf(identity), sum, rows)
}

func (d *Driver) findCursor(ctx context.Context, q *forward.CursorQuery) (read forward.ReadCursor, _ error) {
	if q.Site.Broker != siteName {
		return nil, nil
	}
	if err := d.refresh(ctx); err != nil {
		return nil, err
	}
	source := q.Ledger.SourceName(q.Note)
	store, next := d.positions.get(source)
	if (q.Unchecked || next < q.Landed) && q.Site.Continues(d.site.Cluster, siteName, &forward.Cursor{Store: store, Cursor: d.cursorName(source)}) {
		read = func() (forward.Cursor, error) { return d.open(ctx, source, q.Note.Parent) }
	}
	return read, nil
}
