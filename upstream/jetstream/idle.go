package jetstream

import (
	"context"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Intervals of a connection's maintenance. An inspection costs about 1.4 KB.
const (
	// maxSilence is the time without a byte from the server after which it is pinged, unless a downlink waits.
	// With default settings its own pings are at most four minutes apart, so this costs nothing.
	maxSilence = 5 * time.Minute
	// pingBytes is the size of a ping and its response on the wire, with TLS and the headers of all packets.
	pingBytes = 220
	// The stream is inspected every inspectionInterval while messages are published, and otherwise every
	// idleInspectionInterval. One that gives no description is asked after firstInspection, and then at
	// doubling intervals.
	firstInspection        = time.Second
	inspectionInterval     = 2 * time.Minute
	idleInspectionInterval = 30 * time.Minute
)

// Questions implements forward.Auditor. An inspection finds the losses that no acknowledgement shows.
func (s *Driver) Questions() forward.Questions {
	return forward.Questions{NextInspection: s.nextInspection, Inspect: func(ctx context.Context) {
		if c := s.conn.Load(); c != nil {
			c.reader.renew(s.generation.Load())
			_ = s.inspect(ctx, c) // fails only with the connection
		}
	}}
}

func (s *Driver) nextInspection(last, acknowledged time.Time) time.Time {
	c := s.conn.Load()
	if c == nil {
		return time.Time{}
	}
	age := max(last.Sub(c.opened), 0) // of the connection, which begins with an inspection
	last, interval := c.opened.Add(age), idleInspectionInterval
	if !acknowledged.Before(last) {
		interval = inspectionInterval
	}
	if !c.described.Load() {
		if info := s.info.Load(); info != nil {
			age = min(age, last.Sub(info.received))
		}
		interval = min(interval, max(age, firstInspection))
	}
	return last.Add(interval)
}

// watchSilence pings the server whenever it has been silent, until the connection ends.
func (c *natsConn) watchSilence() {
	for c.alive.Err() == nil {
		limit, grace := maxSilence, c.s.o.AckTimeout
		if len(c.guests.snapshot()) > 0 {
			limit, grace = min(limit, c.s.link.PingInterval(pingBytes, 1)), grace/2
		}
		wait := limit - c.socket.Silence()
		if wait <= 0 {
			c.ping(limit, grace)
			wait = time.Second
		}
		wake.SleepOr(c.alive, wait, c.guests.arrived)
	}
}

// ping closes a dead connection. It leaves one with a flight to the meter, which knows how long that may take.
func (c *natsConn) ping(silence, grace time.Duration) {
	c.mu.Lock()
	idle := len(c.flights) == 0
	c.mu.Unlock()
	if idle {
		defer c.socket.ExpectResponse(silence, grace)()
		_ = c.nc.FlushTimeout(math.MaxInt64 / 2) // fails only with the connection
	}
}
