package progress

import "golang.org/x/sys/unix"

// unacknowledged returns the written bytes that the peer's TCP has not acknowledged, or 0 if unknown.
func (c *conn) unacknowledged() int64 {
	var queued int
	if c.raw != nil {
		_ = c.raw.Control(func(fd uintptr) { queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return int64(queued)
}
