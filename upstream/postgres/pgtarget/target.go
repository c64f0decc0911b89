// Package pgtarget parses the settings that say where a PostgreSQL upstream stores messages. The configuration and the
// driver share it, so that they accept the same.
package pgtarget

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// CursorTable is the name of the table that says which messages are stored.
const CursorTable = "sluice_cursors"

// A Table is the name of a table. Its parts have only letters, digits and underscores.
type Table struct {
	Schema string // empty: the user's search path decides
	Name   string
}

// tableName limits each part to the 63 bytes that PostgreSQL keeps.
var tableName = regexp.MustCompile(`^(?:([A-Za-z_]\w{0,62})\.)?([A-Za-z_]\w{0,62})$`)

// ParseTable reads NAME or SCHEMA.NAME.
func ParseTable(text string) (Table, error) {
	parts := tableName.FindStringSubmatch(text)
	if parts == nil {
		return Table{}, fmt.Errorf("%.140q is not a name such as readings or plant.readings: want up to 63 letters, digits and underscores", text)
	} else if parts[2] == CursorTable {
		return Table{}, errors.New("the table " + CursorTable + " is reserved")
	}
	return Table{parts[1], parts[2]}, nil
}

// SQL returns the name in quotes.
func (t Table) SQL() string {
	if t.Schema == "" {
		return `"` + t.Name + `"`
	}
	return `"` + t.Schema + `"."` + t.Name + `"`
}

var firstParameter = regexp.MustCompile(`\$1\b`)

// CheckStatement rejects a statement that cannot store the batch. Only the server can check the rest.
func CheckStatement(sql string) error {
	if !firstParameter.MatchString(sql) {
		return errors.New("does not use $1, which has the messages as a jsonb array")
	} else if strings.Contains(sql, "\x00") {
		return errors.New("has a zero character")
	}
	return nil
}
