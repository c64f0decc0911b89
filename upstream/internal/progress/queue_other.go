//go:build !linux

package progress

// unacknowledged returns 0: only Linux reports the length of a socket's send queue.
func (c *conn) unacknowledged() int64 { return 0 }
