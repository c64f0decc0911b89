// Package soak runs the recommended layout as real processes, under traffic and random faults, and checks the guarantees.
// Its tests have the build tag soak; see `make soak` and test/README.md.
package soak
