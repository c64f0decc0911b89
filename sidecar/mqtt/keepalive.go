package mqtt

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// progressBytes of a long packet count as a sign of life, as they do in mosquitto, so that a slow link can
	// carry a packet that takes longer than the keep-alive.
	progressBytes = 1 << 10
	// maxPingInterval is half the time that Paho's Go client waits for PINGRESP by default.
	maxPingInterval = 5 * time.Second
)

var pingResponse = []byte{packets.PINGRESP << 4, 0}

// progressTimeout returns how long the client may take for the next progressBytes of a packet.
func (c *connection) progressTimeout() time.Duration {
	if c.keepAlive == 0 {
		return packetTimeout
	}
	return min(c.keepAlive, packetTimeout)
}

// timeoutError returns errKeepAlive for the error of a read whose timeout was the keep-alive, and else err.
func (c *connection) timeoutError(err error, timeout time.Duration) error {
	if c.session != nil && timeout == c.keepAlive && errors.Is(err, os.ErrDeadlineExceeded) {
		return errKeepAlive
	}
	return err
}

// pauseReading keeps the keep-alive working until resume is called, while the reader waits for something other than
// input. A PINGREQ may then be stuck behind unread packets, so the client gets PINGRESP unasked. Paho and mosquitto
// accept that. A client that has sent only QoS 0 gets none: it may have closed its socket, and its kernel
// would then discard the messages that it has yet to transmit.
func (c *connection) pauseReading() (resume func()) {
	if c.keepAlive == 0 || !c.expectsResponses {
		return func() {}
	}
	paused, cancel := context.WithCancel(context.Background())
	interval := min(c.keepAlive/3, maxPingInterval)
	timer := time.AfterFunc(interval, func() {
		for c.probe(paused, c.keepAlive-interval) && wake.Sleep(paused, interval) {
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// probe sends PINGRESP, and reports whether it could. It hangs up if that takes longer than timeout while reading is paused.
func (c *connection) probe(paused context.Context, timeout time.Duration) bool {
	timer := time.AfterFunc(timeout, func() {
		if paused.Err() == nil {
			c.hangUp(errKeepAlive)
		}
	})
	defer timer.Stop()
	err := c.write(pingResponse)
	if err != nil {
		c.inbox.stopRetries(err)
	}
	return err == nil
}
