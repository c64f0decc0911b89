//go:build !linux

package node

import "context"

func adaptProcessors(context.Context) {}
