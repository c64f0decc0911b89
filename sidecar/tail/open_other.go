//go:build !linux

package tail

import "golang.org/x/sys/unix"

// searchOnly opens a directory, which must be readable on this system.
const searchOnly = unix.O_RDONLY
