package mqtt

import (
	"context"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// The retained payloads of the status topic, which are those of a mosquitto bridge. The second is the will. The driver
// never sends DISCONNECT, so the server publishes it however a connection ends.
const statusOnline, statusOffline = "1", "0"

// statusDenied is reported when an MQTT server does not accept the retained message of `status_topic`.
var statusDenied = health.Kind{Code: "mqtt-status-denied", Severity: health.Degraded,
	Fix: "Allow the upstream's user to publish retained messages to status_topic, or remove that key."}

// announce publishes that the edge is online. The caller has reserved the connection.
func (d *Driver) announce(c *connection) {
	p := publication{topic: d.withEdge(d.o.StatusTopic), payload: []byte(statusOnline), retain: true, version: c.version}
	_, err := d.attempt(c, "the status message to "+p.topic, packets.PUBACK, p.appendTo(nil, 1, callID))
	if err == nil || c.open() {
		d.locked(func() { d.statusErr = err })
	}
}

// stayConnected connects until ctx ends, also while no message needs that, for the status or to find out whether the
// server has lost the retained values.
func (d *Driver) stayConnected(ctx context.Context) {
	for d.o.StatusTopic == "" && !d.hasRetained() {
		// The input retains a message after it has stored it.
		if !d.keepsRetained() || !d.retaining.Wait(ctx) || !wake.Sleep(ctx, time.Second) {
			return
		}
	}
	backoff := wake.Backoff{Min: time.Second, Max: time.Minute}
	for ctx.Err() == nil {
		began := time.Now()
		if c, err := d.connected(ctx); err == nil {
			d.repeatDeniedStatus(ctx, c)
		}
		if time.Since(began) > backoff.Max {
			backoff.Reset()
		}
		wake.Sleep(ctx, backoff.Next())
	}
}

// repeatDeniedStatus returns when the connection or ctx has ended.
func (d *Driver) repeatDeniedStatus(ctx context.Context, c *connection) {
	for ctx.Err() == nil && c.open() {
		pause := wake.Forever
		if d.statusFailure() != nil {
			pause = time.Minute
		}
		if !wake.SleepOr(ctx, pause, c.closed) && ctx.Err() == nil && c.reserve(ctx) == nil {
			d.announce(c)
			c.turn.Unlock()
		}
	}
}

func (d *Driver) statusFailure() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.statusErr
}
