package httpguard

import (
	"net/http"
	"time"
)

// Bounds of a lingering close, besides Options.Timeout.
const (
	LingerSilence = 5 * time.Second
	LingerBytes   = 256 << 20
)

// Close closes the connection. If the client may still be sending its request, Close first discards the rest
// (RFC 9112, section 9.6). Many clients read only after they have written everything, and closing a socket with
// unread input resets it, so they would see a broken connection instead of the response.
func (c *trackedConn) Close() error {
	if c.beginLinger() {
		_ = c.CloseWrite() // if it fails, so does the read
		c.discardInput()
	}
	return c.Conn.Close()
}

// beginLinger reports whether a request is unfinished. The connection then counts as silent and idle, so it
// yields its slot to a new one and does not delay a stop.
func (c *trackedConn) beginLinger() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lingerFor == 0 || c.requestEnded || c.state != http.StateNew && c.state != http.StateActive {
		return false
	}
	c.state, c.readSince = http.StateIdle, time.Now()
	return true
}

// discardInput reads below TLS until the client closes or a bound is reached.
func (c *trackedConn) discardInput() {
	buffer, began := make([]byte, 8<<10), time.Now()
	for discarded := 0; discarded < LingerBytes; {
		_ = c.SetReadDeadline(time.Now().Add(min(LingerSilence, c.lingerFor-time.Since(began))))
		n, err := c.Conn.Read(buffer)
		if discarded += n; err != nil {
			return
		}
	}
}

// endRequest records that no more of the current request will arrive.
func (c *trackedConn) endRequest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requestEnded = true
}

// LacksLength reports whether r is a POST or PUT with neither a length nor chunks. The server takes its body for
// empty, although the client may be sending one.
func LacksLength(r *http.Request) bool {
	return (r.Method == http.MethodPost || r.Method == http.MethodPut) && r.Body == http.NoBody && r.Header["Content-Length"] == nil
}
