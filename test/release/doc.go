// Package release checks the working tree against the last released commit:
//
//	go test -tags release -count=1 ./test/release
//
// Interfaces keep working: the Go API, commands, flags, configuration, routes, request codes, JSON
// fields and metrics. These tests observe both versions in the same way. Everything observed in the
// release must be unchanged in the working tree; additions pass. Where a test needs written input,
// it checks against the released source that the input is complete.
//
// Stored data keeps working: the current binary continues the stores of the released binary without
// loss or duplicates, and edges and cores can be upgraded in either order.
//
// The tests need git, tar and a clone that contains the released commit. They extract it to
// sluice-release in the user's cache directory, which may be deleted between runs. The module in
// apidiff pins that tool apart from the product's dependencies.
package release
