package enroll

import (
	"fmt"
	"path/filepath"
	"syscall"
)

// MountAdvice is the end of an error about a data directory without an identity.
func MountAdvice(data string) string {
	data, _ = filepath.Abs(data) // it fails only without a working directory
	return fmt.Sprintf("the data directory %s has no usable identity, and is now on the file system mounted at %s; "+
		"if this edge has joined before, mount its disk, or else run 'sluice join'", data, MountPoint(data))
}

// MountPoint returns the root of the file system that has an absolute path, which need not exist.
func MountPoint(path string) string {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		var own, parent syscall.Stat_t
		if syscall.Stat(path, &own) == nil && syscall.Stat(filepath.Dir(path), &parent) == nil && own.Dev != parent.Dev {
			break
		}
	}
	return path
}
