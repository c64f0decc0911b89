package httpguard

import (
	"errors"
	"net/http"
	"syscall"
)

// Detach returns r with a context that ends with the server, and not when the client closes the connection. The
// connection also outlasts a response that finds the client gone, so that the requests after r are still read.
func Detach(r *http.Request) *http.Request {
	c := VisitorOf(r).tracked
	if c == nil {
		return r
	}
	c.detached.Store(true)
	return r.WithContext(c.ctx)
}

func (c *trackedConn) Write(p []byte) (int, error) {
	n, err := c.stream.Write(p)
	if c.detached.Load() && (errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)) {
		return len(p), nil
	}
	return n, err
}
