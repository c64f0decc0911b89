//go:build race

package testbin

// Race reports whether the calling test has the race detector.
const Race = true
