//go:build interop

package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/testbin"
)

// Places, as absolute paths: children run in directories of their own.
var (
	here      = absolute(".")
	targetDir = filepath.Join(here, "target")
	logDir    = filepath.Join(targetDir, "failed") // output of failed tests
	cacheDir  = filepath.Join(targetDir, "data")   // data sets
)

func absolute(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		panic(err) // the working directory is gone
	}
	return abs
}

// The programs under test and beside it; each is built when it is first needed.
var (
	sluice   = built(testbin.Sluice)
	natsd    = built(testbin.NATSServer)
	goClient = built(testbin.Program{Name: "goclient", Package: ".", Dir: filepath.Join(here, "goclient")})
	goMember = built(testbin.Program{Name: "member", Package: "./member"})
	java     = sync.OnceValues(func() (string, error) {
		run := filepath.Join(here, "java", "run")
		return run, command(here, run, "build")
	})
)

// built returns a function that builds a Go program once and returns its path.
func built(p testbin.Program) func() (string, error) {
	return sync.OnceValues(func() (string, error) { return p.Build(targetDir) })
}

// namespaceVariable is set for a test process that another one has started in a network namespace.
const namespaceVariable = "INTEROP_NAMESPACE"

var inNamespace = os.Getenv(namespaceVariable) != ""

func command(dir string, argv ...string) error {
	if inNamespace {
		return nil // the parent has built the programs, and other tests may be running them
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%v: %w", argv, err)
	}
	return nil
}

// program returns the path of a built program.
func program(t testing.TB, build func() (string, error)) string {
	t.Helper()
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
