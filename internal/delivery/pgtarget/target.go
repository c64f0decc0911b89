// Package pgtarget parses the settings that say where a PostgreSQL upstream stores messages. The configuration and the
// driver share it, so that they accept the same.
package pgtarget

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

// Example is a URL for error messages.
const Example = "postgres://sluice@127.0.0.1:5432/plant"

// CursorTable is the name of the table that says which messages are stored.
const CursorTable = "sluice_cursors"

// An Encryption is what a URL says about TLS.
type Encryption uint8

// The values of sslmode.
const (
	Unstated Encryption = iota
	Disabled
	Required
)

// A URL names a database, and may have its login.
type URL struct {
	Host           string
	Port           uint16
	Database       string // empty: the one with the user's name
	User, Password string
	Encryption     Encryption
}

// Address returns host:port.
func (u URL) Address() string { return net.JoinHostPort(u.Host, strconv.Itoa(int(u.Port))) }

// ParseURL reads a connection URL with one host. Its errors quote no part of the text, which may have a password.
func ParseURL(text string) (URL, error) {
	parsed, err := url.Parse(strings.TrimSpace(text))
	switch {
	case err != nil, strings.Contains(parsed.EscapedPath()+parsed.RawQuery, "@"), strings.Contains(text, "#"):
		return URL{}, errors.New("want one URL such as " + Example + ", with special characters percent-encoded")
	case parsed.Scheme != "postgres" && parsed.Scheme != "postgresql":
		return URL{}, errors.New("want a URL that begins with postgres:// or postgresql://, such as " + Example)
	}
	port, err := strconv.ParseUint(cmp.Or(parsed.Port(), "5432"), 10, 16)
	u := URL{Host: strings.ToLower(parsed.Hostname()), Port: uint16(port), Database: strings.TrimPrefix(parsed.Path, "/"), User: parsed.User.Username()}
	u.Password, _ = parsed.User.Password()
	switch {
	case err != nil, port == 0:
		return URL{}, errors.New("a port is from 1 to 65535")
	case u.Host == "", strings.Contains(u.Host, ","), strings.Contains(u.Database, "://"):
		return URL{}, errors.New("want exactly one host, as in " + Example)
	case strings.Contains(u.Database+u.User+u.Password, "\x00"):
		return URL{}, errors.New("the URL has a zero character")
	}
	u.Encryption, err = parseQuery(parsed.RawQuery)
	return u, err
}

func parseQuery(query string) (Encryption, error) {
	switch query {
	case "":
		return Unstated, nil
	case "sslmode=disable":
		return Disabled, nil
	case "sslmode=require", "sslmode=verify-ca", "sslmode=verify-full":
		return Required, nil
	}
	if strings.HasPrefix(query, "sslmode=") && !strings.Contains(query, "&") {
		return Unstated, errors.New("want sslmode=verify-full or sslmode=disable; Sluice does not fall back from TLS to an unencrypted connection")
	}
	return Unstated, errors.New("the only parameter of the URL is sslmode; for others, set the keys user, password, tls and timeout")
}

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
