// Package postgres is the driver for PostgreSQL, on pgx's pgconn.
//
// Each request of a source is one transaction and one round trip (transaction.go). It first advances the source's row
// in the cursor table, and fails unless that row still has the sender's ticket and position (cursor.go). Opening a
// cursor writes a new ticket under the row's lock. That waits for a transaction in progress and fences those that are
// still in the network, so the position that it returns is final. A restored database has an older position, which
// the next request or an inspection finds (audit.go).
//
// Upstreams that write the same rows into one database share their cursors (peers.go). A restored spool has other
// offsets than its cursors, so its rows are compared with the table's instead (copies.go). So are those of a replay (replay.go).
//
// No transaction relies on the state of its session, not even on a prepared statement, so a pooler may give each to another.
// A login ends the sessions that the driver has abandoned (sessions.go).
//
// Lock order: a source's State, positions.reading, a place in the pool, pool.loggingIn. All other locks are leaves.
package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// Options configure a Driver. It needs URL, a user, and either Table or Statement.
type Options struct {
	URL     string          // in libpq's format: postgres://user@host:port,standby:port/database?sslmode=verify-full
	TLS     *tls.Config     // must have the certificates whose files the URL names
	Network sockets.Network // nil: the operating system's

	User, Password string // if the URL has none

	Table     string // NAME or SCHEMA.NAME; it is created if it is missing
	Statement string // SQL that gets the messages as a jsonb array in $1

	// Timeout limits a login, and the wait for a response while no bytes move; default 10 s.
	Timeout time.Duration
	Logger  *slog.Logger // nil: discard
}

// siteName is Site.Broker for all databases.
const siteName = "postgres"

// selectsSchema matches the options of a URL that can give a name in a statement another meaning. They are part of the
// destination. Other options are part of the session only, so that a failover upstream can have its own.
var selectsSchema = regexp.MustCompile(`(?i)search.path|role`)

// A Driver sends to one database.
type Driver struct {
	*forward.Core
	pool        *pool
	destination string
	target      string // the end of destination, which has no address
	site        forward.Site
	cursors     *cursorTable
	positions   positions
	peers       knownPeers
	copies      copies
	division    division
	checked     atomic.Bool // the rights and the statement are known to work

	statement string    // stores a batch
	rows      *ownTable // nil with Options.Statement
}

// New checks o. It opens no connection.
func New(o Options) (*Driver, error) {
	o.Timeout, o.Logger = cmp.Or(o.Timeout, 10*time.Second), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	url, err := pgtarget.ParseURL(o.URL)
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	if url.User = cmp.Or(o.User, url.User); url.User == "" || strings.Contains(url.User, "\x00") {
		return nil, errors.New("want the name of a user, in the URL or beside it")
	}
	url.Database = cmp.Or(url.Database, url.User)
	d := &Driver{statement: o.Statement}
	var table pgtarget.Table
	switch {
	case (o.Table == "") == (o.Statement == ""):
		return nil, errors.New("want either a table or a statement")
	case o.Table == "":
		if err := pgtarget.CheckStatement(o.Statement); err != nil {
			return nil, fmt.Errorf("statement: %w", err)
		}
	default:
		if table, err = pgtarget.ParseTable(o.Table); err != nil {
			return nil, fmt.Errorf("table: %w", err)
		}
		d.statement, d.rows = fmt.Sprintf(insertRows, table.SQL()), newRowTable(table)
		d.copies.count, d.copies.guard = fmt.Sprintf(countRows, table.SQL()), fmt.Sprintf(guardGroups, table.SQL())
	}
	if d.pool, err = newPool(url, &o, func() string { return d.Ledger().Name() }); err != nil {
		return nil, err
	}
	d.cursors = newCursorTable(table.Schema)
	database := url.Address() + "/" + url.Database
	d.site = forward.Site{Broker: siteName, Cluster: int64(xxhash.Sum64String(database + "/" + table.Schema))}
	if d.target = " table=" + o.Table; o.Table == "" {
		d.target = fmt.Sprintf(" statement=%016x", xxhash.Sum64String(o.Statement))
	}
	if selectsSchema.MatchString(url.Options) {
		d.target += fmt.Sprintf(" options=%016x", xxhash.Sum64String(url.Options))
	}
	d.destination = siteName + " " + database + d.target
	d.Core = forward.New(d, o.Logger)
	d.UseSettings(d.destination, url.User)
	return d, nil
}

// ownsTable reports whether the driver writes its own columns, and not through a user's statement.
func (d *Driver) ownsTable() bool { return d.rows != nil }

// Serve closes all connections when ctx ends.
func (d *Driver) Serve(ctx context.Context) error {
	d.pool.setStopped(false)
	<-ctx.Done()
	d.pool.setStopped(true)
	return nil
}

// Reset drops all connections.
func (d *Driver) Reset(forward.Remedy) { d.pool.closeAll() }

// Features implements forward.Sender.
func (d *Driver) Features() forward.Features {
	features := forward.Features{
		Destination: d.destination, UseLedger: d.UseLedger, Link: d.pool.link, UseSecret: d.pool.usePassword,
		Sharing: &forward.Sharing{SameTarget: d.sameTarget, Session: d.session(), Store: d.store},
		Confirm: d.Audit, Problems: d.problems, LargeApart: true, BodyBytes: d.bodyBytes,
		Verify: func(ctx context.Context, _ string) error { return d.verify(ctx) },
		Probe: func(ctx context.Context) error {
			d.positions.current.Store(false)
			d.checked.Store(false)
			return d.verify(ctx)
		},
	}
	if d.ownsTable() {
		features.Rows = d.countRows
	}
	return features
}
