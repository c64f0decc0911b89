// Package fdlimit divides the process's limit on file descriptors among its parts.
//
// The kernel always gives out the lowest free number. So a part that closes each descriptor whose
// number is above a bound leaves all higher numbers to the others, and nothing needs to be counted:
//
//	0                                   limit - reserve                     limit
//	├── clients and tailed files ──────────────┼── peers ──┼── the rest ──────┤
//
// Stores, upstream connections and listeners may use any number.
package fdlimit

import "syscall"

// reserve returns the number of descriptors that clients and tailed files leave free.
func reserve(limit int) int { return min(max(limit/4, 24), 2048) }

// QueueFiles returns the number of queue files that one store may keep open. The two stores that a
// process can have take a quarter of the reserve, and so leave some both to peers and to the rest.
func QueueFiles() int { return reserve(Limit()) / 8 }

// Share returns wanted, or less if one input could otherwise take the descriptors of all others.
func Share(wanted int) int {
	limit := Limit()
	return max(min(wanted, (limit-reserve(limit))/3*2), 1)
}

// AdmitsClient reports whether a client's connection or a tailed file may stay open. Anything that has no descriptor may.
func AdmitsClient(handle any) bool {
	limit := Limit()
	return below(handle, limit-reserve(limit))
}

// AdmitsPeer is AdmitsClient for replicas, controllers and monitoring, which still get in when clients do not.
func AdmitsPeer(handle any) bool {
	limit := Limit()
	return below(handle, limit-reserve(limit)/2)
}

func below(handle any, bound int) bool {
	ok := true
	if c, has := handle.(syscall.Conn); has {
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { ok = int(fd) < bound }) // fails if it is closed, which its next use shows
		}
	}
	return ok
}
