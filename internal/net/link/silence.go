package link

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A downlink only waits, so nothing fails when its server loses power or freezes. A driver therefore wants to hear
// from such a server at each PingInterval. If it does not, it makes a request, which ExpectResponse bounds.

const (
	// minPingInterval leaves 15 of the promised 45 s to give up on a server and to reach another one.
	minPingInterval = 30 * time.Second
	// pingBytesPerDay bounds the pings of one connection, and pingShare those of all as a part of a daily budget.
	pingBytesPerDay = 600_000
	pingShare       = 0.1
	// roundTripsOfGrace allows for a queue that is still growing, and for a retransmission.
	roundTripsOfGrace = 3
	// busyGraces is how many times as long a response may take while its server responds on other connections.
	busyGraces   = 6
	silenceCheck = 500 * time.Millisecond
)

var errSilent = errors.New("the server has stopped responding")

// SetDailyBudget sets the bytes of which pings take a share. 0 means no limit.
func (l *Link) SetDailyBudget(bytes int64) { l.dailyBudget.Store(bytes) }

// PingInterval returns the time between pings of the given bytes on each of several connections, in whole seconds.
func (l *Link) PingInterval(bytes, connections int) time.Duration {
	perDay := float64(pingBytesPerDay)
	if budget := l.dailyBudget.Load(); budget > 0 {
		perDay = min(perDay, pingShare*float64(budget)/float64(connections))
	}
	days := min(float64(bytes)/perDay, 1)
	return max(time.Duration(days*float64(24*time.Hour)).Round(time.Second), minPingInterval)
}

// A Socket is the Link's own end of a connection, below any tunnel and TLS. It sees bytes as they arrive.
type Socket struct{ c *conn }

// SocketOf returns the Socket of a result of Link.Dial.
func SocketOf(nc net.Conn) Socket {
	for {
		switch c := nc.(type) {
		case *conn:
			return Socket{c}
		case *proxiedConn:
			return Socket{c.socket}
		default:
			nc = c.(interface{ NetConn() net.Conn }).NetConn() // see Options.Tunnel
		}
	}
}

// Silence returns the time since a byte has arrived.
func (s Socket) Silence() time.Duration {
	return time.Since(s.c.opened) - time.Duration(s.c.heardAt.Load())
}

// ExpectResponse closes the connection once both this call and a silence beyond maxSilence have lasted for grace,
// or for longer on a slow or busy link. Call it before a request, and stop after the response.
func (s Socket) ExpectResponse(maxSilence, grace time.Duration) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for asked := time.Now(); wake.Sleep(ctx, silenceCheck); {
			if min(time.Since(asked), s.Silence()-maxSilence) < s.extend(grace) {
				continue
			}
			if s.c.judge != nil {
				s.c.judge(false) // a frozen server still accepts connections
			}
			s.c.abort(errSilent)
			return
		}
	}()
	return stop
}

// extend adds the time that a response may wait behind other traffic. An idle socket does not know that.
func (s Socket) extend(grace time.Duration) time.Duration {
	l, peer := s.c.link, s.c.RemoteAddr().String()
	l.mu.Lock()
	defer l.mu.Unlock()
	extended, roundTrip := grace, time.Duration(0)
	for c := range l.conns {
		roundTrip = max(roundTrip, kernelRoundTrip(c.raw))
		// The first bytes of a connection may come from a gateway whose server is silent.
		responds := time.Duration(c.heardAt.Load()) > 2*grace && Socket{c}.Silence() < 2*grace
		if responds && c.server == s.c.server && c.RemoteAddr().String() == peer {
			extended = busyGraces * grace
		}
	}
	return extended + roundTripsOfGrace*roundTrip
}
