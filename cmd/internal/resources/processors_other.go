//go:build !linux

package resources

import "context"

func AdaptProcessors(context.Context) {}
