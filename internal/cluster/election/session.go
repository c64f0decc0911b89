package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// maxSessions bounds the replicas of one controller.
const maxSessions = 16384

// maxHearing bounds the reports that are processed at once.
const maxHearing = 16

// A session is a replica's connection to this controller. A replica is alive while it has one.
// The Elector's mutex guards the fields after conn.
type session struct {
	conn net.Conn

	group  *group // nil before the first report and after the end
	report Report
	// told identifies the last view offered. unsent is the frame that waits for the one goroutine that is writing.
	told    viewKey
	unsent  []byte
	writing bool
}

// A viewKey differs whenever two views of one group do.
type viewKey struct {
	offered, leader, handOver bool
	voters                    int
	version, refused          int64
	problem, refusal, fault   string
	// The time is told again after a step, and each hour against drift.
	clockZero, hour int64
}

// offer queues a view if it is new. If it returns true, the caller must call flush.
func (c *session) offer(v View, wall clock.Setting) bool {
	key := viewKey{
		true, v.Leader, v.HandOver, v.Voters, v.Record.Version, v.Refused, v.Problem, v.Refusal, v.Fault,
		wall.Zero, v.Time / time.Hour.Milliseconds(),
	}
	if key == c.told {
		return false
	}
	c.told = key
	return c.queue(encode(v))
}

func (c *session) queue(frame []byte) (mustFlush bool) {
	c.unsent, mustFlush, c.writing = frame, !c.writing, true
	return mustFlush
}

// flush writes until nothing is queued.
func (e *Elector) flush(c *session) {
	for {
		e.mu.Lock()
		frame := c.unsent
		c.unsent, c.writing = nil, frame != nil
		e.mu.Unlock()
		if frame == nil {
			return
		}
		_ = c.conn.SetWriteDeadline(time.Now().Add(e.o.Timeout))
		if _, err := c.conn.Write(frame); err != nil {
			_ = c.conn.Close()
		}
	}
}

// Serve handles a replica's connection, whose ServiceByte has been read, until it ends or ctx does. It closes conn.
func (e *Elector) Serve(ctx context.Context, conn net.Conn) {
	c := &session{conn: conn}
	closeConn := func() { _ = conn.Close() }
	defer closeConn()
	defer context.AfterFunc(ctx, closeConn)()
	defer e.leave(ctx, c)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(e.o.Timeout))
		text, err := readFrame(conn)
		if err != nil {
			return
		}
		mustFlush, err := e.hearAside(c, text)
		if err != nil {
			e.reject(conn, err)
			return
		}
		if mustFlush {
			e.flush(c)
		}
	}
}

func (e *Elector) reject(conn net.Conn, err error) {
	_ = conn.SetWriteDeadline(time.Now().Add(e.o.Timeout))
	_, _ = conn.Write(encode(View{Error: err.Error()}))
}

// hearAside decodes and hears a report on a goroutine of its own. That work would double the stack of each session.
func (e *Elector) hearAside(c *session, text []byte) (mustFlush bool, err error) {
	e.hearing <- struct{}{}
	defer func() { <-e.hearing }()
	var done sync.WaitGroup
	done.Go(func() {
		var report *Report
		if report, err = decode[Report](text); err == nil {
			mustFlush, err = e.hear(c, report)
		}
	})
	done.Wait()
	return mustFlush, err
}

// hear takes a report, which is nil if it is unchanged, and queues the response.
func (e *Elector) hear(c *session, report *Report) (mustFlush bool, err error) {
	if report != nil {
		if err := report.check(); err != nil {
			return false, err
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case c.report.Group == "" && report != nil:
		if err := e.join(c, report); err != nil {
			return false, err
		}
	case c.group == nil:
		return false, errors.New("the connection has been replaced, or began without a report")
	case report == nil:
	case report.Group != c.report.Group || report.ID != c.report.ID:
		return false, errors.New("the replica's group or id has changed")
	default:
		c.report = *report
	}
	e.review(c.group)
	return !c.writing && c.queue(emptyFrame), nil
}

// join adds a session to its group, in place of an earlier one of the same replica.
func (e *Elector) join(c *session, report *Report) error {
	g := e.groups[report.Group]
	if g == nil {
		g = &group{name: report.Group}
	}
	i, found := slices.BinarySearchFunc(g.sessions, report.ID, func(c *session, id int64) int { return cmp.Compare(c.report.ID, id) })
	switch {
	case found && g.sessions[i].report.Address != report.Address:
		return fmt.Errorf("the replica at %s already has replication.id %d in the group %q; each replica needs its own id, and each group its own replication.group",
			g.sessions[i].report.Address, report.ID, report.Group)
	case found:
		earlier := g.sessions[i]
		earlier.group, g.sessions[i] = nil, c
		_ = earlier.conn.Close()
	case len(g.sessions) >= maxReplicas || e.sessions >= maxSessions:
		return fmt.Errorf("a controller serves at most %d replicas, and %d of one group", maxSessions, maxReplicas)
	default:
		g.sessions = slices.Insert(g.sessions, i, c)
		e.sessions++
	}
	c.group, c.report, e.groups[g.name] = g, *report, g
	g.lastJoin = time.Now()
	return nil
}

// leave ends a session. If the controller itself is stopping, that says nothing about the replica.
func (e *Elector) leave(ctx context.Context, c *session) {
	e.mu.Lock()
	defer e.mu.Unlock()
	g := c.group
	if g == nil {
		return
	}
	c.group = nil
	e.sessions--
	if g.sessions = slices.DeleteFunc(g.sessions, func(o *session) bool { return o == c }); len(g.sessions) == 0 {
		delete(e.groups, g.name)
	}
	if ctx.Err() == nil {
		e.review(g)
	}
}
