package postgres

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// restoreWait is how long a table that has disappeared is left to a restore. That drops and creates the tables before
// it fills them, and would add its rows to those that the driver had sent again meanwhile.
const restoreWait = 30 * time.Second

// An ownTable is one that the driver creates if it is missing.
type ownTable struct {
	create       string
	existed      atomic.Bool
	missingSince atomic.Pointer[time.Time]
}

// found records that a request has used the table.
func (t *ownTable) found() {
	t.existed.Store(true)
	t.missingSince.Store(nil)
}

// awaitsRestore records that the table is missing, and reports whether it is too early to create it.
func (t *ownTable) awaitsRestore() bool {
	if !t.existed.Load() {
		return false
	}
	t.missingSince.CompareAndSwap(nil, new(time.Now()))
	since := t.missingSince.Load()
	return since == nil || time.Since(*since) < restoreWait
}

// withTable makes a request. If that misses a table, it creates t and repeats the request. The creation can fail
// because another sender's succeeds, so its error counts only if the table is still missing.
func (d *Driver) withTable(ctx context.Context, t *ownTable, request func() error) error {
	err := request()
	if hasCode(err, undefinedTable) {
		if t.awaitsRestore() {
			return fmt.Errorf("%w; a restore may be running, so the table is created again only after %s", err, restoreWait)
		}
		if d.ownsTable() && t != d.rows { // no restore has come, so the other table needs no second wait
			d.rows.existed.Store(false)
		}
		_, failed := d.transact(ctx, command{sql: t.create})
		if err = request(); failed != nil && hasCode(err, undefinedTable) {
			return fmt.Errorf("%w, and cannot be created: %s", err, failed.Error())
		}
	}
	if err == nil {
		t.found()
	}
	return err
}
