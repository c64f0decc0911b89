package postgres

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// A cursorTable has the statements for the cursors in one schema.
//
// The ticket of the row without an edge identifies the table. Replicas, backups and dumps all copy it, so they continue
// the cursors at any address and under any name.
type cursorTable struct {
	ownTable
	addIdentity, identify      string
	open, advance, evict, list string // $1 is the edge, and $2 the source
	read, guard                string // likewise, for the cursor of a peer
	next                       string // likewise, for the cursor of an earlier epoch
	findFormer                 string // $1 is the edge, and $2 its prefix
}

const fencedText = "sluice: the cursor has changed"

func newCursorTable(schema string) *cursorTable {
	table := pgtarget.Table{Schema: schema, Name: pgtarget.CursorTable}
	name := table.SQL()
	create := `CREATE TABLE IF NOT EXISTS ` + name + ` (edge text, source text, ticket bigint NOT NULL, next bigint NOT NULL, ` +
		`fingerprint bigint NOT NULL, updated timestamptz NOT NULL, PRIMARY KEY (edge, source))`
	insert := `INSERT INTO ` + name + ` (edge,source,ticket,next,fingerprint,updated) VALUES ($1,$2,$3,0,0,now()) ON CONFLICT (edge,source) DO `
	return &cursorTable{
		ownTable:    ownTable{name: table, create: []command{{sql: create}}},
		addIdentity: insert + `NOTHING`,
		identify:    `SELECT max(ticket) FROM ` + name + ` WHERE edge=''`,
		// The last value is forward.Cursor.Boot, which also changes if the table is restored into a running server.
		open: insert + `UPDATE SET ticket=$3 RETURNING next, fingerprint, (extract(epoch FROM pg_postmaster_start_time())*1e6)::bigint+tableoid::bigint`,
		// Plain SQL can only abort a transaction with an error, here that of a cast.
		advance: `WITH moved AS (UPDATE ` + name + ` SET next=$5,fingerprint=$6,updated=now() WHERE edge=$1 AND source=$2 AND ticket=$3 AND next=$4 RETURNING 1) ` +
			`SELECT CASE count(*) WHEN 1 THEN '1' ELSE '` + fencedText + `' END::int FROM moved`,
		read:       `UPDATE ` + name + ` SET ticket=ticket#$3 WHERE edge=$1 AND source=$2 RETURNING next, fingerprint`,
		guard:      `SELECT CASE WHEN next>$3 THEN '` + fencedText + `' END::int FROM (SELECT next FROM ` + name + ` WHERE edge=$1 AND source=$2 FOR UPDATE) peer`,
		next:       `SELECT next FROM ` + name + ` WHERE edge=$1 AND source=$2`,
		findFormer: `SELECT 1 FROM ` + name + ` WHERE edge<>$1 AND length(edge)=length($1) AND strpos(edge,$2)=1 AND next>0 LIMIT 1`,
		// A server notices only after hours that the link has failed in the middle of a request. No timeout covers that,
		// and a login finds only the sessions of its own upstream that have a mark.
		evict: `SELECT pg_terminate_backend(a.pid) FROM ` + name + ` c JOIN pg_stat_activity a ON a.backend_xid=c.xmax ` +
			`WHERE c.edge=$1 AND c.source=$2 AND a.wait_event='ClientRead' AND a.usename=session_user AND a.application_name IN ('sluice',current_setting('application_name'))`,
		// $2 is the sum of the positions that the sender knows, so that an unchanged table costs no rows.
		list: `SELECT source, next FROM ` + name + ` WHERE edge=$1 AND $2<>(SELECT sum(next) FROM ` + name + ` WHERE edge=$1) ` +
			`UNION ALL SELECT '', coalesce(sum(next),0) FROM ` + name + ` WHERE edge=$1`,
	}
}

// storeOf returns the value of forward.Cursor.Store from the result of cursorTable.identify. It is empty for a table
// that is missing or has never had a cursor.
func storeOf(identity [][]string) string {
	if len(identity) == 0 || len(identity[0]) == 0 {
		return ""
	}
	return identity[0][0]
}

// cursorName returns the value of forward.Cursor.Cursor.
func (d *Driver) cursorName(source string) string { return d.Ledger().Edge() + "/" + source }

// open fences the earlier requests of a source and returns its cursor, unless this process is a deposed master.
// parent is forward.Note.Parent.
func (d *Driver) open(ctx context.Context, source, parent string) (forward.Cursor, error) {
	// A counter would repeat after a restore.
	c, edge := forward.Cursor{Cursor: d.cursorName(source), Ticket: 1 + rand.Int64N(math.MaxInt64)}, d.Ledger().Edge()
	var identity, row, parentRow [][]string
	commands := []command{
		{sql: d.cursors.addIdentity, parameters: text("", "", decimal(c.Ticket))},
		{sql: d.cursors.identify, rows: &identity},
		{sql: d.cursors.open, parameters: text(edge, source, decimal(c.Ticket)), rows: &row},
	}
	if parent != "" {
		commands = append(commands, command{sql: d.cursors.next, parameters: text(edge, parent), rows: &parentRow})
	}
	err := d.withTable(ctx, &d.cursors.ownTable, func() error { return d.lockCursor(ctx, source, commands...) })
	if _, responded := errors.AsType[*serverError](err); responded {
		return c, fmt.Errorf("cannot open a cursor in the table %s: %w", pgtarget.CursorTable, err)
	} else if err != nil {
		return c, err
	}
	if c.Store = storeOf(identity); c.Store == "" || len(row) != 1 || !scan(row[0], &c.Next, &c.Fingerprint, &c.Boot) || c.Next < 0 {
		return c, errUnexpected
	}
	if len(parentRow) > 0 && (!scan(parentRow[0], &c.ParentNext) || c.ParentNext < 0) {
		return c, errUnexpected
	}
	boot := d.positions.boot.Swap(c.Boot)
	if d.positions.record(source, c.Next) || boot != 0 && boot != c.Boot {
		d.suspectLoss() // of other sources too
	}
	return c, d.Ledger().AfterClaim()
}

// lockCursor runs a transaction that needs the lock of a source's cursor. It ends an abandoned session that holds that.
func (d *Driver) lockCursor(ctx context.Context, source string, commands ...command) error {
	_, err := d.transact(ctx, commands...)
	if hasCode(err, lockNotAvailable) {
		var evicted [][]string
		_, failed := d.transact(ctx, command{sql: d.cursors.evict, parameters: text(d.Ledger().Edge(), source), rows: &evicted})
		if failed == nil && len(evicted) > 0 {
			_, err = d.transact(ctx, commands...)
		}
	}
	return err
}

// advance returns the command that moves a source's cursor from the ticket and position in from to the position in to.
func (d *Driver) advance(source string, from, to *forward.Cursor) command {
	parameters := text(d.Ledger().Edge(), source, decimal(from.Ticket), decimal(from.Next), decimal(to.Next), decimal(to.Fingerprint))
	return command{sql: d.cursors.advance, parameters: parameters}
}

// cursorFailed returns the error of a command that advances or guards a cursor.
func cursorFailed(err error) error {
	switch response, responded := errors.AsType[*serverError](err); {
	case !responded:
		return err
	case isFenced(response):
		return fmt.Errorf("%w: the cursor in the table %s has changed", forward.ErrFenced, pgtarget.CursorTable)
	}
	return fmt.Errorf("cannot advance a cursor in the table %s: %w", pgtarget.CursorTable, err)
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
