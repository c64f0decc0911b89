package jetstream

import (
	"context"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
)

// Intervals of a connection's maintenance. An inspection costs about 1.4 KB.
const (
	// maxSilence is the time without a byte from the server after which it is pinged. With default settings
	// its own pings are at most four minutes apart, so this costs nothing.
	maxSilence = 5 * time.Minute
	// The stream is inspected every inspectionInterval while messages are published, and otherwise every
	// idleInspectionInterval. One that gives no description is asked after firstInspection, and then at
	// doubling intervals.
	firstInspection        = time.Second
	inspectionInterval     = 2 * time.Minute
	idleInspectionInterval = 30 * time.Minute
)

// maintain finds a dead connection, and losses that no acknowledgement shows, until the connection ends.
func (s *Driver) maintain(ctx context.Context, c *natsConn) {
	backoff := wake.Backoff{Min: firstInspection, Max: idleInspectionInterval}
	inspected, retry := time.Now(), backoff.Next()
	for {
		c.reader.renew(s.generation.Load())
		interval := idleInspectionInterval
		if c.published.Load() {
			interval = inspectionInterval
		}
		if c.described.Load() {
			backoff.Reset()
			retry = backoff.Next()
		} else {
			interval = min(interval, retry)
		}
		untilInspection, untilPing := interval-time.Since(inspected), maxSilence-c.socket.silence()
		switch {
		case c.alive.Err() != nil:
			return
		case untilInspection <= 0:
			c.published.Store(false)
			_ = s.inspect(ctx, c) // fails only with the connection
			inspected, retry = time.Now(), backoff.Next()
		case untilPing <= 0:
			c.ping()
			wake.Sleep(c.alive, time.Second)
		default:
			wake.Sleep(c.alive, min(untilInspection, untilPing, inspectionInterval))
		}
	}
}

// ping lets the meter find a dead connection that has no flight to do so.
func (c *natsConn) ping() {
	c.mu.Lock()
	idle := len(c.flights) == 0
	c.mu.Unlock()
	if idle {
		c.s.meter.Begin(0)
		defer c.s.meter.End(0)
		_ = c.nc.FlushTimeout(math.MaxInt64 / 2) // fails only with the connection
	}
}
