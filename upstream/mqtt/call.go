package mqtt

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// The packet ids that no forwarded message has.
const (
	callID    = math.MaxUint16 // of subscriptions and of the status
	ignoredID = callID - 1     // of a SUBSCRIBE that only prepares the next
)

// callBackoff spaces out a request at which the server keeps closing the connection, as 3.1.1 servers do to deny it.
var callBackoff = wake.Backoff{Min: 10 * time.Second, Max: 10 * time.Minute}

// A call is a request that awaits its response.
type call struct {
	response byte // its packet type
	answered chan []byte
}

// A failingCall counts the consecutive connections that have ended at a request.
type failingCall struct {
	failures int
	retryAt  time.Time
	err      error
}

// attempt sends a request with callID, and returns the code with which the server accepts it. A request that has ended two
// connections in a row is left out for a while, so that forwarding goes on. name says what the request is, in errors.
func (d *Driver) attempt(c *connection, name string, response byte, request []byte) (reasonCode, error) {
	var failing failingCall
	d.locked(func() { failing = d.failingCalls[name] })
	if time.Now().Before(failing.retryAt) {
		return 0, failing.err
	}
	if err := c.failure(); err != nil {
		return 0, err
	}
	body, err := c.call(response, request)
	if err == nil {
		d.locked(func() { delete(d.failingCalls, name) })
		r := decodeResult(c.version, response, body)
		if r.code >= codeFailure {
			return 0, fmt.Errorf("the server denies %s: %s", name, r)
		}
		return r.code, nil
	}
	failing.failures++
	if failing.failures > 1 {
		failing.retryAt = time.Now().Add(callBackoff.Base(failing.failures - 2))
		failing.err = fmt.Errorf("the connection ends at %s, so the server denies it, or another client has the same client id: %v", name, err) //nolint:errorlint // it is over
	}
	d.locked(func() { d.failingCalls[name] = failing })
	return 0, cmp.Or(failing.err, err)
}

// call returns what follows the packet id in the response to a request. The connection's timeout bounds the wait.
func (c *connection) call(response byte, request []byte) ([]byte, error) {
	c.calling.Lock()
	defer c.calling.Unlock()
	pending := &call{response, make(chan []byte, 1)}
	c.meter.Begin(0)
	defer c.meter.End(0)
	c.mu.Lock()
	c.pending = pending
	c.sendLocked(request...)
	c.mu.Unlock()
	select {
	case body := <-pending.answered:
		return body, nil
	case <-c.closed:
		return nil, c.failure()
	}
}

// answerCallLocked ignores a response that no call awaits.
func (c *connection) answerCallLocked(kind byte, body []byte) {
	if c.pending != nil && c.pending.response == kind {
		c.pending.answered <- body
		c.pending = nil
		c.meter.Answered()
	}
}
