// Package harness starts the sluice binary as its users do, for tests that watch
// it from outside.
package harness

import (
	"fmt"
	"os"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/testbin"
)

// Race tells whether tests and binary have the race detector.
const Race = testbin.Race

// binary is the program under test, built once.
var binary string

// Main builds the binary and runs the tests of a package. The result is for
// os.Exit.
func Main(m *testing.M) int {
	dir, err := os.MkdirTemp("", "sluice-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if binary, err = testbin.Sluice.Build(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// UseBinary selects the program for a package that builds it without Main.
func UseBinary(path string) { binary = path }

// Binary is the path of the program that Main has built.
func Binary() string { return binary }
