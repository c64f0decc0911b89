package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
)

// This file finds what would fail at the first message. It stores and creates nothing, and no request waits for its result.

// explain checks the names and rights of a statement without running it, also on a standby.
const explain = "EXPLAIN (COSTS false) "

// mayCreate fails if the schema in $1 does not exist, and is null if the search path has none either.
const mayCreate = `SELECT has_schema_privilege(coalesce(nullif($1,''),current_schema()),'CREATE')`

// mayCall matches each CALL, which the server cannot explain.
var mayCall = regexp.MustCompile(`(?i)\bcall\b`)

// verify implements forward.Features.Verify.
func (d *Driver) verify(ctx context.Context) error {
	if err := d.refresh(ctx); err != nil || d.checked.Load() {
		return err
	}
	err := d.checkTable(ctx, &d.cursors.ownTable, command{sql: explain + d.cursors.open, parameters: text("", "", "0")},
		command{sql: explain + d.cursors.advance, parameters: text("", "", "0", "0", "0", "0")})
	switch {
	case err != nil:
	case d.ownsTable():
		rows := new(columnArrays)
		rows.endPart()
		err = d.checkTable(ctx, d.rows, rows.commands(explain+d.statement)...)
	default:
		err = d.checkStatement(ctx)
	}
	if err == nil {
		d.checked.Store(true)
	}
	return err
}

// checkTable checks that the explained commands can use a table, or that it can be created.
func (d *Driver) checkTable(ctx context.Context, t *ownTable, explained ...command) error {
	_, err := d.transactUntil(ctx, "ROLLBACK", explained)
	if !hasCode(err, undefinedTable) {
		return certainFailure("cannot write to the table "+t.name.Name, err)
	}
	var allowed [][]string
	if _, err = d.transactUntil(ctx, "ROLLBACK", []command{{sql: mayCreate, parameters: text(t.name.Schema), rows: &allowed}}); err != nil {
		return certainFailure("cannot create the table "+t.name.Name, err)
	}
	switch {
	case len(allowed) != 1 || len(allowed[0]) != 1:
		return errUnexpected
	case allowed[0][0] == "":
		return fmt.Errorf("cannot create the table %s: the user's search path has no schema that it may use", t.name.Name)
	case allowed[0][0] != "t":
		return fmt.Errorf("cannot create the table %s: the user lacks the right CREATE on its schema; grant that, or create the table", t.name.Name)
	}
	return nil
}

func (d *Driver) checkStatement(ctx context.Context) error {
	err := d.prepare(ctx, d.statement)
	if err != nil || mayCall.MatchString(d.statement) {
		return certainFailure("cannot prepare the statement", err)
	}
	empty := command{sql: explain + d.statement, parameters: [][]byte{{jsonbVersion, '[', ']'}}, types: []uint32{jsonbType}}
	_, err = d.transactUntil(ctx, "ROLLBACK", []command{empty})
	return certainFailure("cannot run the statement", err)
}

// certainFailure returns err with its operation, unless it is a response that a real request might not get, as for a lock or
// an empty batch.
func certainFailure(operation string, err error) error {
	response, responded := errors.AsType[*serverError](err)
	switch {
	case !responded:
		return err
	case classOf(response.PgError) == syntaxOrAccess, response.Code == invalidSchema, response.Position > 0 && response.Code != lockNotAvailable:
		return fmt.Errorf("%s: %w", operation, err)
	}
	return nil
}
