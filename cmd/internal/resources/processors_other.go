//go:build !linux

package resources

import "context"

// AdaptProcessors does nothing on this system.
func AdaptProcessors(context.Context) {}

// CoalesceTimers does nothing on this system.
func CoalesceTimers() {}
