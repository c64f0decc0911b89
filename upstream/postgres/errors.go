package postgres

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Error codes (SQLSTATE), and the classes that are their first two characters.
const (
	connectionException = "08"
	notSupported        = "0A"
	syntaxOrAccess      = "42"
	transactionRollback = "40" // a deadlock or a serialization failure
	sequenceExhausted   = "2200H"
	invalidSchema       = "3F000"
	invalidText         = "22P02"
	notNullViolation    = "23502"
	checkViolation      = "23514"
	undefinedTable      = "42P01"
	lockNotAvailable    = "55P03"
	queryCanceled       = "57014"
)

// dataClasses have the errors that the content of a row can cause: cardinality, data, constraints, a view's check
// option, limits such as that of an index entry, and a RAISE or ASSERT in PL/pgSQL.
var dataClasses = []string{"21", "22", "23", "44", "54", "P0"}

// serverClasses have the errors that no row causes: those of the connection, the transaction's state, the login, the database,
// a conflict with another transaction, resources, an operator's intervention, the system and its files. Internal errors are
// not among them, because extensions such as PostGIS report bad input so.
var serverClasses = []string{connectionException, "25", "28", "3D", transactionRollback, "53", "57", "58", "F0"}

var errUnexpected = errors.New("the server's response does not match the request")

// A serverError is a response with which the server has aborted a transaction.
type serverError struct {
	*pgconn.PgError
	command int // index of the one that has failed; their number if the commit has
}

func (e *serverError) Error() string { return describe(e.PgError) }

// describe returns a response in one line, without the details that quote a row.
func describe(e *pgconn.PgError) string {
	return strings.Join(strings.Fields(fmt.Sprintf("%s (SQLSTATE %.5s)", redact.Quote(fmt.Sprintf("%.300s", e.Message)), e.Code)), " ")
}

// describeFailure returns an error of pgconn as the status may show it.
func describeFailure(err error) error {
	if response, responded := errors.AsType[*pgconn.PgError](err); responded {
		return errors.New(describe(response))
	}
	return err
}

func classOf(e *pgconn.PgError) string { return e.Code[:min(2, len(e.Code))] }

// concernsServer reports whether no row can be the cause. An error with a position is one in the statement's text.
func (e *serverError) concernsServer() bool {
	return slices.Contains(serverClasses, classOf(e.PgError)) || e.Code == sequenceExhausted || e.Code == lockNotAvailable || e.Position > 0
}

// sparesConnection reports whether the error is no reason to look for another server at the address.
func (e *serverError) sparesConnection() bool {
	return !e.concernsServer() || e.Code == undefinedTable || e.Code == lockNotAvailable || classOf(e.PgError) == transactionRollback
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*serverError](err)
	return ok && e.Code == code
}

// A connectionError ends a transaction whose outcome is unknown.
type connectionError struct {
	address string
	err     error
}

func (e *connectionError) Error() string {
	return fmt.Sprintf("the connection to PostgreSQL at %s has failed: %s", e.address, describeFailure(e.err))
}

func (e *connectionError) Unwrap() error { return e.err }

// refusal classifies an error of the statement that stores rows, or of their commit.
func (d *Driver) refusal(e *serverError) error {
	switch {
	case e.concernsServer():
		return fmt.Errorf("cannot store rows: %w", e)
	case !slices.Contains(dataClasses, classOf(e.PgError)): // no list of classes tells a bad row from a bad statement
		code, _ := strconv.ParseInt(e.Code, 36, 32) // five letters or digits
		return &forward.SuspectError{
			Err: fmt.Errorf("cannot store rows: %w", e), Settings: "the table or statement, and the user's rights", Code: int(code), Definite: true,
		}
	case e.Code == checkViolation && e.ConstraintName == "" && e.TableName != "": // all rows meet a partition that was not made in time
		return &forward.SuspectError{Err: e, Settings: "the table's partitions", Code: 1, Definite: true}
	case e.Code == notNullViolation && d.ownsTable() && !slices.Contains(columnNames, e.ColumnName):
		return &forward.SuspectError{Err: e, Settings: "the column's default", Code: 2, Definite: true, Exact: true}
	}
	return &forward.RejectedError{Reason: e.Error()}
}

// Explain implements forward.Publisher.
func (p *publisher) Explain(err error) error {
	_, broken := errors.AsType[*connectionError](err)
	response, responded := errors.AsType[*serverError](err)
	if broken || errors.Is(err, forward.ErrFenced) || responded && classOf(response.PgError) == transactionRollback {
		return &forward.StaleError{Err: err}
	}
	return err
}
