//go:build !linux

package resources

// UnmapStartPages does nothing on this system.
func UnmapStartPages() {}
