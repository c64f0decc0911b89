package web

import (
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A crowd is the connections of an HTTP server. It bounds them: each takes a file descriptor, and
// the spool needs some, too. Those beyond are closed as they come.
type crowd struct {
	most int

	mu     sync.Mutex
	states map[net.Conn]http.ConnState
}

// changed is for http.Server.ConnState.
func (c *crowd) changed(conn net.Conn, to http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case to == http.StateClosed || to == http.StateHijacked:
		delete(c.states, conn)
	case to == http.StateNew && len(c.states) >= c.most:
		_ = conn.Close() // the server notices, and says that it is closed
	case c.states == nil:
		c.states = map[net.Conn]http.ConnState{conn: to}
	default:
		c.states[conn] = to
	}
}

func (c *crowd) gone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.states) == 0
}

// idle says that everybody has had an answer and has asked nothing since.
func (c *crowd) idle() bool { return !c.has(http.StateNew, http.StateActive) }

// answered is idle, but ignores connections that have not sent a request yet.
func (c *crowd) answered() bool { return !c.has(http.StateActive) }

func (c *crowd) has(states ...http.ConnState) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range c.states {
		if slices.Contains(states, state) {
			return true
		}
	}
	return false
}

// await returns when the condition holds or the time is over. It polls, as it is only for a stop.
func await(limit time.Duration, condition func() bool) {
	for began := time.Now(); !condition() && time.Since(began) < limit; {
		time.Sleep(5 * time.Millisecond)
	}
}
