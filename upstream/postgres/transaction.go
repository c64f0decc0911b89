package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A command is one statement of a transaction.
type command struct {
	sql        string
	parameters [][]byte    // as text, unless types is set
	types      []uint32    // of parameters in binary format
	rows       *[][]string // receives the result, if it is not nil
}

func text(values ...string) (parameters [][]byte) {
	for _, value := range values {
		parameters = append(parameters, []byte(value))
	}
	return parameters
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// setUp begins each transaction. Without a lock timeout, each attempt during a long lock would leave a waiting process
// at the server. Without a synchronous commit, a crash there would lose acknowledged rows. The last value shows a restart
// that a pooler hides.
const setUp = `SELECT set_config('lock_timeout',$1,true), CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit','on',true) END, ` +
	`pg_postmaster_start_time()`

// transact runs commands as one transaction in one round trip. After a *serverError nothing is committed.
// sent is false if the server has not got the request.
func (d *Driver) transact(ctx context.Context, commands ...command) (sent bool, err error) {
	return d.transactUntil(ctx, "COMMIT", commands)
}

// transactUntil is transact with the statement that ends the transaction.
func (d *Driver) transactUntil(ctx context.Context, end string, commands []command) (sent bool, err error) {
	return d.exchange(ctx, func(c *conn) (completed int, err error) {
		var state [][]string
		// The explicit block keeps a procedure from committing the cursor without its rows.
		all := []command{{sql: "BEGIN"}, {sql: setUp, parameters: text(decimal(min(d.pool.timeout/2, time.Hour).Milliseconds())), rows: &state}}
		all = append(all, c.begin...)
		completed, size, err := c.run(ctx, slices.Concat(all, commands, []command{{sql: end}}))
		d.CountWire(size)
		if len(state) == 1 && len(state[0]) == 3 {
			d.noteStart(state[0][2])
		}
		return completed - len(all), err
	})
}

// prepare has the server parse a statement with a jsonb parameter, and resolve its names.
func (d *Driver) prepare(ctx context.Context, sql string) error {
	_, err := d.exchange(ctx, func(c *conn) (int, error) {
		c.meter.Begin(len(sql))
		defer c.meter.End(len(sql))
		_, err := c.session.Prepare(ctx, "", sql, []uint32{jsonbType})
		return 0, err
	})
	return err
}

// exchange makes a request on a connection of the pool, and classifies its error. request returns the value for serverError.command.
func (d *Driver) exchange(ctx context.Context, request func(*conn) (completed int, err error)) (sent bool, err error) {
	p := d.pool
	c, err := p.borrow(ctx)
	if err != nil {
		return false, err
	}
	defer p.giveBack(c)
	began := time.Now()
	completed, err := request(c)
	if err == nil {
		return true, nil
	}
	response, responded := errors.AsType[*pgconn.PgError](err)
	switch {
	case responded && !c.session.IsClosed() && classOf(response) != connectionException:
		failure := &serverError{PgError: response, command: completed}
		if failure.sparesConnection() && c.rollBack(ctx) {
			return true, failure
		}
		err = failure
	case ctx.Err() != nil:
		err = ctx.Err()
	case c.meter.StalledSince(began):
		err = fmt.Errorf("%w from PostgreSQL at %s within %s%s", forward.ErrUnanswered, c.address, p.timeout, p.marks.explainSilence(p.timeout))
	default:
		err = &connectionError{c.address, err}
	}
	// After a fail-over, the open connections may lead to a server that is now read-only.
	p.disconnect(c)
	if c.session.IsClosed() {
		<-c.session.CleanupDone()
	}
	p.closeIdle(0)
	d.suspectLoss()
	return true, err
}

// run sends commands and reads their results. It returns how many have completed, and the size of the request.
func (c *conn) run(ctx context.Context, commands []command) (completed, size int, err error) {
	const framing, binaryFormat = 40, 1
	var batch pgconn.Batch
	for i, command := range commands {
		var formats []int16
		if command.types != nil {
			formats = []int16{binaryFormat}
		}
		size += framing
		if i > 0 && command.sql == commands[i-1].sql {
			batch.ExecPrepared("", command.parameters, formats, nil) // the unnamed statement is that of the last command
		} else {
			batch.ExecParams(command.sql, command.parameters, command.types, formats, nil)
			size += len(command.sql)
		}
		for _, parameter := range command.parameters {
			size += len(parameter)
		}
	}
	c.meter.Begin(size)
	defer c.meter.End(size)
	results := c.session.ExecBatch(ctx, &batch)
	for completed < len(commands) && results.NextResult() {
		result, rows := results.ResultReader(), commands[completed].rows
		if rows != nil {
			*rows = nil
		}
		for rows != nil && result.NextRow() {
			var row []string
			for _, value := range result.Values() {
				row = append(row, string(value))
			}
			*rows = append(*rows, row)
		}
		if _, err := result.Close(); err == nil {
			completed++
		}
	}
	if err = results.Close(); err == nil && completed < len(commands) {
		err = errUnexpected
	}
	return completed, size, err
}

// rollBack ends a failed transaction, and reports whether the connection is ready for the next.
func (c *conn) rollBack(ctx context.Context) bool {
	const idle = 'I' // after a failed COMMIT
	if c.session.TxStatus() == idle {
		return true
	}
	_, _, err := c.run(ctx, []command{{sql: "ROLLBACK"}})
	return err == nil
}
