package rocketmq

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// An idle edge keeps one connection to each broker that it uses: the client's, which carries reports and downlinks.
// While that lasts, the broker is known to work and not to have restarted, so nothing else has to be asked. The
// connections for messages and to name servers close when they are idle, and a few messages need neither (quiet.go).

const (
	// shortKeepAlive is within the two minutes after which Apache's servers close a silent connection.
	shortKeepAlive = 110 * time.Second
	// longKeepAlive is for servers that know protocol.FieldKeepAlive. It is within the four minutes of strict NAT
	// devices, and long enough for edge reports to replace the keep-alives.
	longKeepAlive = fleet.IdleInterval + 10*time.Second
	// keepAliveTimeouts is how many of Options.Timeout a keep-alive may wait behind other traffic.
	keepAliveTimeouts = 3
	// stopNoticeTimeout bounds how long a dead link delays a shutdown. The notice needs no response to count.
	stopNoticeTimeout = 250 * time.Millisecond
	// keepAliveBody is a heartbeat without groups, which needs credentials and no permission.
	keepAliveBody = `{"clientID":"sluice"}`
)

// epochs numbers the epochs of all sessions. Tails outlive a driver, so a number is never used again.
var epochs atomic.Uint64

// A session is a connection of the client that is kept alive.
type session struct {
	conn *remoting.Conn
	long bool // the server knows protocol.FieldKeepAlive

	// epoch names a time in which the broker cannot have lost messages. It changes when a loss is found,
	// because a connection to a proxy outlasts its brokers.
	epoch      atomic.Uint64
	reportedAt atomic.Pointer[time.Time] // when the broker last accepted an edge report; nil if it has not

	roundTrip    atomic.Int64              // time.Duration of the last keep-alive or report, with the time to wake a modem
	missedAt     atomic.Pointer[time.Time] // when a probe last got no response in time; nil if none has
	hasNoChanges atomic.Bool               // the broker ignores lookup.FieldChanges
}

// session returns the broker's session, or nil if it has none now.
func (c *brokerConn) session() *session {
	if s := c.kept.Load(); s != nil && !s.conn.Closed() {
		return s
	}
	return nil
}

// epoch returns the epoch of the broker's session, or 0 without one.
func (c *brokerConn) epoch() uint64 {
	if s := c.session(); s != nil {
		return s.epoch.Load()
	}
	return 0
}

// inEpoch reports whether what the broker has stated in an epoch still holds.
func (c *brokerConn) inEpoch(epoch uint64) bool { return epoch != 0 && epoch == c.epoch() }

// doubt has the core check all that the broker has stated so far.
func (c *brokerConn) doubt() {
	if s := c.session(); s != nil {
		s.epoch.Store(epochs.Add(1))
	}
	c.s.AuditNow()
}

// keep starts a session unless the broker has one. It fails if the broker rejects the credentials.
func (c *brokerConn) keep(ctx context.Context) error {
	if c.session() != nil {
		return nil
	}
	conn, err := c.s.client.Remote().Conn(ctx, c.addr)
	if err != nil {
		return fmt.Errorf("broker %s: %w", c.addr, err)
	}
	began := time.Now()
	long, err := c.heartbeat(ctx)
	if err != nil {
		return fmt.Errorf("broker %s: %w", c.addr, err)
	}
	old, s := c.kept.Load(), &session{conn: conn, long: long}
	s.epoch.Store(epochs.Add(1))
	s.roundTrip.Store(int64(time.Since(began)))
	if (old == nil || old.conn.Closed()) && c.kept.CompareAndSwap(old, s) {
		conn.AllowIdle(protocol.KeepAliveTimeout)
		if !conn.Go(func(ctx context.Context) { c.keepAlive(ctx, s) }) {
			conn.Close()
		} else if long {
			c.s.greetAgain(c.addr)
		}
		c.s.AuditNow()
	}
	return nil
}

func (c *brokerConn) heartbeatRequest() *protocol.Command {
	req := protocol.NewRequest(protocol.Heartbeat, nil, []byte(keepAliveBody))
	req.Coding = protocol.Binary
	req.AddField(protocol.FieldKeepAlive, c.s.Ledger().Edge())
	return req
}

// heartbeat sends a keep-alive, and reports whether the server has extended its idle timeout.
func (c *brokerConn) heartbeat(ctx context.Context) (long bool, err error) {
	resp, err := c.s.client.Call(ctx, c.addr, c.heartbeatRequest())
	if err != nil || resp.ResponseCode() == protocol.RequestCodeNotSupported {
		return false, err
	}
	_, long = resp.Fields.Get(protocol.FieldKeepAlive)
	return long, resp.Err()
}

// keepAlive probes the broker whenever it has been silent, and closes the connection after a failure. ctx ends
// with the connection.
func (c *brokerConn) keepAlive(ctx context.Context, s *session) {
	defer c.s.SuspectLoss()
	defer c.s.sessionEnded.Notify()
	defer s.conn.Close()
	interval := shortKeepAlive
	if s.long {
		interval = longKeepAlive
	}
	probe := tailProbe{conn: c, off: s.long}
	pings := pings{conn: c, socket: link.SocketOf(s.conn.Socket()), unsupported: !s.long}
	for answered := time.Now(); ctx.Err() == nil; {
		if at := s.reportedAt.Load(); at != nil && at.After(answered) {
			answered = *at
		}
		err := pings.update(ctx)
		wait := min(interval-time.Since(answered), pings.maxSilence()-pings.socket.Silence())
		if err == nil && wait <= 0 {
			began := time.Now()
			err = c.sendKeepAlive(ctx, &probe, &pings)
			answered = time.Now()
			s.roundTrip.Store(int64(answered.Sub(began)))
		}
		if err != nil {
			c.s.logger.Debug("a keep-alive failed; closing the connection", "broker", c.addr, "err", err)
			return
		}
		if wait <= 0 && pings.socket.Silence() >= pings.maxSilence() {
			return // another connection has responded, so this one was retired by its server
		}
		wake.SleepOr(ctx, wait, c.downlinksChanged)
	}
}

// reconnect makes one attempt to replace an ended session with the receiver of the reports, until ctx ends. Without
// it, that broker would list an idle edge as disconnected until the next report.
func (s *Driver) reconnect(ctx context.Context) {
	for s.sessionEnded.Wait(ctx) && wake.Sleep(ctx, fleet.ReconnectAfter) {
		if addr := s.announcer.address(); addr != "" {
			_ = s.conn(addr).keep(ctx) // the next report tries again
		}
	}
}

// announceStop tells the Sluice brokers with a session that it is about to close in a clean shutdown.
func (s *Driver) announceStop() {
	ctx, cancel := context.WithTimeout(context.Background(), stopNoticeTimeout)
	defer cancel()
	s.mu.Lock()
	conns := slices.Collect(maps.Values(s.conns))
	s.mu.Unlock()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, c := range conns {
		if kept := c.session(); kept != nil && kept.long {
			req := c.heartbeatRequest()
			req.AddField(fleet.FieldStop, "1")
			calls.Go(func() { _, _ = kept.conn.Call(ctx, req) }) // without it, the broker lists the edge as disconnected
		}
	}
}

// sendKeepAlive makes one request: the probe's if it has one, and else a heartbeat.
func (c *brokerConn) sendKeepAlive(ctx context.Context, probe *tailProbe, pings *pings) error {
	ctx, cancel := pings.bound(ctx)
	defer cancel()
	if asked, err := probe.ask(ctx); asked {
		return err
	}
	_, err := c.heartbeat(ctx)
	return err
}
