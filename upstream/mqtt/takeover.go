package mqtt

import (
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Two clients with one id end each other's connections, and each gets a part of the session's messages. Few servers
// say so, but nothing else ends takeoverCount connections in a row within shortLifetime each.
const (
	takeoverCount = 10
	shortLifetime = 2 * time.Minute
)

// sessionShared is reported when an MQTT server keeps closing the connection, as it does when two clients have one id. They then split the commands.
var sessionShared = health.Kind{Code: "mqtt-session-shared", Severity: health.Degraded,
	Fix: "Look for a clone of this edge, or the former bridge, and give each its own edge_id or client_id. The server's log names their addresses."}

// takeovers counts the consecutive connections with a session that the server has ended early.
type takeovers struct {
	count int
	last  time.Time
}

// noteEnd counts a connection that has just ended.
func (d *Driver) noteEnd(c *connection) {
	err := c.failure()
	_, disconnected := errors.AsType[*disconnectError](err)
	byServer := (disconnected || forward.ClosedByPeer(err)) && forward.RetryAfter(err) == 0
	d.mu.Lock()
	defer d.mu.Unlock()
	if byServer && time.Since(c.opened) < shortLifetime {
		d.takeovers = takeovers{d.takeovers.count + 1, time.Now()}
	} else {
		d.takeovers = takeovers{}
	}
}

func (d *Driver) isTakenOver() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.takeovers.count >= takeoverCount && time.Since(d.takeovers.last) < shortLifetime
}
