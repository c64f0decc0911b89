// Package release checks the working tree against each released commit:
//
//	go test -tags release -count=1 ./test/release
//
// With -short, it builds and checks only the newest release.
//
// Interfaces keep working: the Go API, commands, flags, configuration, routes, request codes, JSON
// fields and metrics. These tests observe all versions in the same way. Everything observed in a
// release must be unchanged in the working tree; additions pass. Where a test needs written input,
// it checks against the released source that the input is complete.
//
// The Go API includes the exported fields and methods of each internal type that a program can reach.
// Such a type is identified by its package's name and its own, so its package may move.
//
// Stored data keeps working: the current binary continues the stores of each released binary without
// loss or duplicates. Edges and cores can be upgraded in either order, and the replicas of a group
// one at a time. The newest release also continues the stores of the current binary.
//
// releases_test.go lists the releases. The configuration files in testdata/<release> apply to that
// release and all later ones.
//
// The tests need git, tar, GNU coreutils and a clone that contains the released commits. They extract
// those to sluice-release in the user's cache directory, which may be deleted between runs. The module
// in apidiff keeps that library apart from the product's dependencies.
package release
