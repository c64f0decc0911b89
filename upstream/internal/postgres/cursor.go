package postgres

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/pgtarget"
)

// A cursorTable has the statements for the cursors in one schema. In each, $1 is the edge and $2 the source.
type cursorTable struct {
	schema                             string
	create, open, advance, evict, list string
}

const fencedText = "sluice: the cursor has changed"

func newCursorTable(schema string) cursorTable {
	name := pgtarget.Table{Schema: schema, Name: pgtarget.CursorTable}.SQL()
	return cursorTable{
		schema: schema,
		create: `CREATE TABLE IF NOT EXISTS ` + name + ` (edge text, source text, ticket bigint NOT NULL, next bigint NOT NULL, ` +
			`fingerprint bigint NOT NULL, updated timestamptz NOT NULL, PRIMARY KEY (edge, source))`,
		// The last value is forward.Cursor.Boot, which also changes if the table is restored into a running server.
		open: `INSERT INTO ` + name + ` (edge,source,ticket,next,fingerprint,updated) VALUES ($1,$2,$3,0,0,now()) ` +
			`ON CONFLICT (edge,source) DO UPDATE SET ticket=$3 ` +
			`RETURNING next, fingerprint, (extract(epoch FROM pg_postmaster_start_time())*1e6)::bigint+tableoid::bigint`,
		// Plain SQL can only abort a transaction with an error, here that of a cast.
		advance: `WITH moved AS (UPDATE ` + name + ` SET next=$5,fingerprint=$6,updated=now() WHERE edge=$1 AND source=$2 AND ticket=$3 AND next=$4 RETURNING 1) ` +
			`SELECT CASE count(*) WHEN 1 THEN '1' ELSE '` + fencedText + `' END::int FROM moved`,
		// A server notices only after hours that the link has failed in the middle of a request. No timeout covers that.
		evict: `SELECT pg_terminate_backend(a.pid) FROM ` + name + ` c JOIN pg_stat_activity a ON a.backend_xid=c.xmax ` +
			`WHERE c.edge=$1 AND c.source=$2 AND a.wait_event='ClientRead' AND a.usename=session_user AND a.application_name='sluice'`,
		// $2 is the sum of the positions that the sender knows, so that an unchanged table costs no rows.
		list: `SELECT source, next FROM ` + name + ` WHERE edge=$1 AND $2<>(SELECT sum(next) FROM ` + name + ` WHERE edge=$1) ` +
			`UNION ALL SELECT '', coalesce(sum(next),0) FROM ` + name + ` WHERE edge=$1`,
	}
}

// identify returns what a database shares with its replicas and physical backups, at any address.
const identify = `SELECT system_identifier||'/'||current_database() FROM pg_control_system()`

// store returns the value of forward.Cursor.Store from the result of identify.
func (t *cursorTable) store(identity [][]string) (string, error) {
	if len(identity) != 1 || len(identity[0]) != 1 {
		return "", errUnexpected
	}
	return identity[0][0] + "/" + t.schema, nil
}

// cursorName returns the value of forward.Cursor.Cursor.
func (d *Driver) cursorName(source string) string { return d.Ledger().Edge() + "/" + source }

// open fences the earlier requests of a source and returns its cursor, unless this process is a deposed master.
func (d *Driver) open(ctx context.Context, source string) (forward.Cursor, error) {
	// A counter would repeat after a restore.
	c, edge := forward.Cursor{Cursor: d.cursorName(source), Ticket: 1 + rand.Int64N(math.MaxInt64)}, d.Ledger().Edge()
	var identity, row [][]string
	claim := func() error {
		identity, row = nil, nil
		_, err := d.transact(ctx, command{sql: identify, rows: &identity}, command{sql: d.cursors.open, parameters: text(edge, source, decimal(c.Ticket)), rows: &row})
		return err
	}
	err := claim()
	if hasCode(err, undefinedTable) {
		err = d.createAndRetry(ctx, d.cursors.create, claim)
	} else if hasCode(err, lockNotAvailable) {
		var evicted [][]string
		if _, failed := d.transact(ctx, command{sql: d.cursors.evict, parameters: text(edge, source), rows: &evicted}); failed == nil && len(evicted) > 0 {
			err = claim()
		}
	}
	if _, responded := errors.AsType[*serverError](err); responded {
		return c, fmt.Errorf("cannot open a cursor in the table %s: %w", pgtarget.CursorTable, err)
	} else if err != nil {
		return c, err
	}
	if c.Store, err = d.cursors.store(identity); err != nil || len(row) != 1 || !scan(row[0], &c.Next, &c.Fingerprint, &c.Boot) || c.Next < 0 {
		return c, errUnexpected
	}
	if d.positions.record(source, c.Next) {
		d.suspectLoss() // of other sources too
	}
	return c, d.Ledger().AfterClaim()
}

// createAndRetry creates a missing table and repeats the request that needs it. The creation can fail because
// another sender's succeeds, so its error counts only if the table is still missing.
func (d *Driver) createAndRetry(ctx context.Context, create string, request func() error) error {
	_, failed := d.transact(ctx, command{sql: create})
	err := request()
	if failed != nil && hasCode(err, undefinedTable) {
		return fmt.Errorf("%w, and cannot be created: %s", err, failed.Error())
	}
	return err
}

// isFenced reports whether an error of cursorTable.advance means that the cursor must be opened again.
func isFenced(e *serverError) bool {
	return e.Code == invalidText && strings.Contains(e.Message, fencedText) || e.Code == undefinedTable
}

// scan reads a row of integers, and reports whether it is one.
func scan(row []string, into ...*int64) (ok bool) {
	ok = len(row) == len(into)
	for i := 0; ok && i < len(row); i++ {
		n, err := strconv.ParseInt(row[i], 10, 64)
		*into[i], ok = n, err == nil
	}
	return ok
}
