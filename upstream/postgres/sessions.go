package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A server keeps a session whose connection the driver has closed for as long as that waits for something else, such as a
// synchronous standby, or for hours if the link has failed. So each session has a mark, and a login ends those whose place has
// no connection before it uses its own. A server that is unreachable or replaced shows no marks, and so holds no place.
//
// A mark is a shared advisory lock with two keys: one for the upstream, and one for the driver and the place. Behind a pooler,
// which has sessions of its own, each transaction takes it instead.

const (
	inspectSession = `SELECT pg_backend_pid(), current_setting('transaction_read_only')`
	// The process id in $3 is the one that the login has stated. A pooler makes up its own.
	markSession     = `SELECT CASE pg_backend_pid() WHEN $3 THEN pg_advisory_lock_shared($1,$2) ELSE pg_advisory_xact_lock_shared($1,$2) END`
	markTransaction = `SELECT pg_advisory_xact_lock_shared($1,$2)`

	markedSessions = `FROM pg_locks JOIN pg_stat_activity USING (pid) ` +
		`WHERE locktype='advisory' AND objsubid=2 AND classid=$1 AND usename=session_user AND pid<>pg_backend_pid()`
	listMarks = `SELECT objid, wait_event ` + markedSessions
	endMarked = `SELECT pg_terminate_backend(pid) ` + markedSessions + ` AND objid=$2`
)

// sessionMarks are those of one driver.
type sessionMarks struct {
	owner func() string // names the upstream
	first int32         // key of the first place; a multiple of maxConnections

	// Guarded by pool.loggingIn.
	tidied map[string]bool // by address: the sessions of earlier drivers are gone. Later ones may be a clone's or a successor's
	warned bool

	standbyWait atomic.Pointer[time.Time] // when an abandoned session last waited for a synchronous standby
}

func newSessionMarks(owner func() string) sessionMarks {
	return sessionMarks{owner: owner, first: maxConnections * rand.Int32N(math.MaxInt32/maxConnections), tidied: map[string]bool{}}
}

func (m *sessionMarks) upstreamKey() string {
	return decimal(int64(xxhash.Sum64String(m.owner()) & math.MaxInt32))
}

// explainSilence returns the end of the error for a request that has had no response since it began.
func (m *sessionMarks) explainSilence(timeout time.Duration) string {
	if at := m.standbyWait.Load(); at != nil && time.Since(*at) < 3*timeout {
		return "; its commits wait for a synchronous standby"
	}
	return ""
}

// claimPlace checks and marks a new session, and waits until the abandoned ones have ended.
func (p *pool) claimPlace(ctx context.Context, c *conn) error {
	upstream, place, pid := p.marks.upstreamKey(), decimal(int64(p.marks.first+c.place)), decimal(int64(int32(c.session.PID())))
	var state, marks [][]string
	c.begin = nil
	_, _, err := c.run(ctx, []command{
		{sql: inspectSession, rows: &state},
		{sql: markSession, parameters: text(upstream, place, pid)},
		{sql: listMarks, parameters: text(upstream), rows: &marks},
	})
	switch {
	case len(state) != 1 || len(state[0]) != 2:
		return describeFailure(cmp.Or(err, errUnexpected))
	case p.url.Writable && state[0][1] == "on":
		return errors.New("it is a standby, or read-only")
	case err == nil && state[0][0] != pid:
		c.begin = []command{{sql: markTransaction, parameters: text(upstream, place)}}
	}
	if err == nil {
		err = p.endAbandoned(ctx, c, marks)
	}
	if response, responded := errors.AsType[*pgconn.PgError](err); responded && (classOf(response) == syntaxOrAccess || classOf(response) == notSupported) {
		if !p.marks.warned {
			p.log.Warn("cannot end abandoned sessions at the database; they stay until the server ends them", "err", describe(response))
		}
		p.marks.warned, err = true, nil
	}
	return describeFailure(err)
}

// endAbandoned ends the sessions that listMarks has found, unless they are in use.
func (p *pool) endAbandoned(ctx context.Context, c *conn, marks [][]string) error {
	upstream, deadline := p.marks.upstreamKey(), time.Now().Add(p.timeout/2)
	for pause := (wake.Backoff{Min: 5 * time.Millisecond, Max: time.Second}); ; {
		var commands []command
		for _, mark := range marks {
			var key int64
			if len(mark) != 2 || !scan(mark[:1], &key) {
				return errUnexpected
			}
			if !p.isAbandoned(key, c) {
				continue
			}
			if mark[1] == "SyncRep" {
				p.marks.standbyWait.Store(new(time.Now()))
			}
			commands = append(commands, command{sql: endMarked, parameters: text(upstream, mark[0])})
		}
		switch {
		case len(commands) == 0:
			p.marks.tidied[c.address] = true
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("%d abandoned sessions do not end; check the server's disk and load", len(commands))
		}
		if _, _, err := c.run(ctx, commands); err != nil {
			return err
		}
		wake.Sleep(ctx, pause.Next())
		if _, _, err := c.run(ctx, []command{{sql: listMarks, parameters: text(upstream), rows: &marks}}); err != nil {
			return err
		}
	}
}

// isAbandoned reports whether the login of c must end a session with a mark.
func (p *pool) isAbandoned(key int64, c *conn) bool {
	place := key - int64(p.marks.first)
	if place < 0 || place >= maxConnections {
		return !p.marks.tidied[c.address]
	}
	return place == int64(c.place) || !p.conns[place].meter.Connected()
}
