package pgtest

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

// A result has the rows of a response.
type result [][][]byte

func (r result) with(values ...any) result {
	var row [][]byte
	for _, value := range values {
		row = append(row, fmt.Append(nil, value))
	}
	return append(r, row)
}

func fail(code, text string) (result, *pgproto3.ErrorResponse) {
	return nil, &pgproto3.ErrorResponse{Code: code, Message: text}
}

func integer(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// execute runs a statement under the server's lock.
func (c *session) execute(sql string, p []string) (result, *pgproto3.ErrorResponse) {
	s, is := c.server, func(prefix string) bool { return strings.HasPrefix(sql, prefix) }
	onCursors := strings.Contains(sql, "sluice_cursors")
	var rows []Row
	if is("INSERT") && !onCursors {
		rows = decodeRows(p)
	}
	if c.terminated {
		return fail("57P01", "terminating connection")
	} else if s.hook != nil && !is("ROLLBACK") {
		if code := s.hook(sql, rows); code != "" {
			return fail(code, "simulated failure")
		}
	}
	if rows, known := c.executeOnSessions(is, p); known {
		return rows, nil
	}
	switch {
	case is("BEGIN"):
		c.cursors, c.ended = map[cursorKey]cursor{}, make(chan struct{})
	case is("COMMIT"):
		maps.Copy(s.cursors, c.cursors)
		s.rows = append(s.rows, c.rows...)
		c.endTransaction()
	case is("ROLLBACK"):
		c.endTransaction()
	case is("SELECT set_config('lock_timeout'"):
		c.lockTimeout = time.Duration(integer(p[0])) * time.Millisecond
		return result{}.with(p[0], "", s.starts), nil
	case is("SELECT pg_advisory_xact_lock(hashtext('sluice replay"):
	case is("EXPLAIN"), is("SELECT set_config("):
	case is("CREATE") && !onCursors:
		s.hasTable = true
	case is("CREATE") && s.cursors == nil:
		s.cursors = map[cursorKey]cursor{}
	case is("CREATE"), is("SET CONSTRAINTS"):
	case is("SELECT max(ticket)") && s.cursors != nil:
		return s.identity(), nil
	case strings.HasSuffix(sql, "DO NOTHING") && s.cursors != nil:
		if _, exists := s.cursors[cursorKey{}]; !exists { // at once, so that concurrent sessions agree without a lock
			s.cursors[cursorKey{}] = cursor{ticket: integer(p[2])}
		}
	case onCursors && s.cursors != nil:
		return c.executeOnCursors(is, p)
	case onCursors, !s.hasTable:
		return fail("42P01", "relation does not exist")
	case is("WITH m AS"):
		return s.countRows(decodeRows(p)), nil
	case is("SELECT CASE WHEN count(*)"):
		return s.guardGroups(p)
	case rows != nil:
		c.rows = append(c.rows, rows...)
	default:
		s.t.Errorf("unknown statement: %s", sql)
	}
	return nil, nil
}

// executeOnSessions runs the statements of a login.
func (c *session) executeOnSessions(is func(prefix string) bool, p []string) (rows result, known bool) {
	switch {
	case is("SELECT pg_backend_pid()"):
		return rows.with(c.pid, "off"), true
	case is("SELECT CASE pg_backend_pid()"):
		c.mark = [2]string(p)
		return nil, true
	case !is("SELECT objid") && !is("SELECT pg_terminate_backend(pid)"):
		return nil, false
	}
	for other := range c.server.sessions {
		switch {
		case other == c, other.mark[0] != p[0]:
		case len(p) == 1:
			rows = rows.with(other.mark[1], "ClientRead")
		case other.mark[1] == p[1]:
			other.terminate()
		}
	}
	return rows, true
}

// countRows returns the number of each wanted row whose group the table has, from 1, the rows of that, and the equal ones.
func (s *Server) countRows(wanted []Row) (rows result) {
	counts := map[string]int{}
	for _, row := range s.rows {
		counts[row.group]++
		counts[row.columns]++
	}
	for i, row := range wanted {
		if n := counts[row.group]; n > 0 {
			rows = rows.with(i+1, n, counts[row.columns])
		}
	}
	return rows
}

// guardGroups fails unless the groups in the first four parameters have as many rows as the last one says.
func (s *Server) guardGroups(p []string) (result, *pgproto3.ErrorResponse) {
	groups := groupsOf(p[0], p[1], p[2], p[3])
	expected := int64(binary.BigEndian.Uint64([]byte(p[4])))
	for _, row := range s.rows {
		if slices.Contains(groups, row.group) {
			expected--
		}
	}
	if expected != 0 {
		return fail("22P02", "sluice: the cursor has changed")
	}
	return nil, nil
}

// groupsOf joins the arrays of time, origin, topic and id.
func groupsOf(arrays ...string) (groups []string) {
	for _, array := range arrays {
		for i, value := range decodeArray(array) {
			if i == len(groups) {
				groups = append(groups, "")
			}
			groups[i] += string(value) + "\x00"
		}
	}
	return groups
}

func (c *session) executeOnCursors(is func(prefix string) bool, p []string) (result, *pgproto3.ErrorResponse) {
	s, key := c.server, cursorKey{p[0], p[1]}
	switch holder := s.locks[key]; {
	case is("SELECT 1 FROM"): // no test gives a core another id
		return nil, nil
	case is("SELECT next FROM"):
		if row, exists := s.cursors[key]; exists {
			return result{}.with(row.next), nil
		}
		return nil, nil
	case is("SELECT source, next"):
		return s.list(p[0], integer(p[1])), nil
	case is("SELECT pg_terminate_backend") && holder != nil && !holder.executing:
		holder.terminate()
		return result{}.with("t"), nil
	case is("SELECT pg_terminate_backend"):
		return nil, nil
	}
	if _, exists := s.cursors[key]; !exists && (is("SELECT") || is("UPDATE")) {
		return nil, nil
	}
	row, locked := c.lock(key)
	switch {
	case !locked:
		return fail("55P03", "canceling statement due to lock timeout")
	case is("INSERT"):
		c.cursors[key] = cursor{integer(p[2]), row.next, row.fingerprint}
		return result{}.with(row.next, row.fingerprint, s.starts), nil
	case is("UPDATE"):
		c.cursors[key] = cursor{row.ticket ^ integer(p[2]), row.next, row.fingerprint}
		return result{}.with(row.next, row.fingerprint), nil
	case is("SELECT CASE") && row.next <= integer(p[2]):
		return result{{nil}}, nil
	case is("SELECT CASE"), row.ticket != integer(p[2]) || row.next != integer(p[3]):
		return fail("22P02", `invalid input syntax for type integer: "sluice: the cursor has changed"`)
	}
	c.cursors[key] = cursor{row.ticket, integer(p[4]), integer(p[5])}
	return result{}.with(1), nil
}

// identity returns the ticket of the row without an edge, or null.
func (s *Server) identity() result {
	if row, exists := s.cursors[cursorKey{}]; exists {
		return result{}.with(row.ticket)
	}
	return result{{nil}}
}

// list returns the sum of an edge's positions and, unless the client knows that, each of them.
func (s *Server) list(edge string, known int64) (rows result) {
	var sum int64
	for key, c := range s.cursors {
		if key.edge == edge {
			rows, sum = rows.with(key.source, c.next), sum+c.next
		}
	}
	if sum == known {
		rows = nil
	}
	return rows.with("", sum)
}

// decodeRows reads the arrays of the table's columns.
func decodeRows(arrays []string) (rows []Row) {
	const topic, id, body, rawBody = 2, 4, 5, 6
	groups := groupsOf(arrays[0], arrays[1], arrays[topic], arrays[id])
	var columns [8][][]byte
	for i := range columns {
		columns[i] = decodeArray(arrays[i])
	}
	for i, name := range columns[topic] {
		row := Row{Topic: string(name), Body: columns[rawBody][i], Stored: time.Now(), group: groups[i]}
		if columns[body][i] != nil {
			row.Body = columns[body][i]
		}
		digest := sha256.New()
		for _, column := range columns {
			_, _ = fmt.Fprintf(digest, "%d %s", len(column[i]), column[i])
		}
		row.columns = string(digest.Sum(nil))
		rows = append(rows, row)
	}
	return rows
}

func decodeArray(array string) (values [][]byte) {
	const headerBytes = 20
	for rest := []byte(array[headerBytes:]); len(rest) > 0; {
		var value []byte
		if n := int32(binary.BigEndian.Uint32(rest)); n >= 0 {
			value = rest[4 : 4+n]
		}
		values, rest = append(values, value), rest[4+len(value):]
	}
	return values
}
