//go:build !linux

package resources

func UnmapStartPages() {}
