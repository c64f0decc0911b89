// Package testbin builds the programs that tests start. It imports only the standard library, so that the SDK's
// tests add nothing to the go.sum of the SDK's users.
package testbin

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// SharedDirVariable names an environment variable with an absolute directory. If it is set, all test processes keep
// their programs there, and each program is linked once.
const SharedDirVariable = "TEST_PROGRAMS"

// A Program is a main package.
type Program struct {
	Name    string // of the executable
	Package string
	Dir     string // a directory of the package's module; the working directory if empty
	Race    bool   // links the race detector
}

// Programs that several packages start. Sluice has the race detector if the calling test has it.
var (
	Sluice     = Program{Name: "sluice", Package: "github.com/sluicemq/sluice/cmd/sluice", Race: Race}
	NATSServer = Program{Name: "nats-server", Package: "github.com/nats-io/nats-server/v2"}
)

// Build returns the path of an up-to-date executable, in the shared directory or else in dir.
func (p Program) Build(dir string) (path string, err error) {
	dir = cmp.Or(os.Getenv(SharedDirVariable), dir)
	cgo := "CGO_ENABLED=0"
	if p.Race {
		dir, cgo = filepath.Join(dir, "race"), "CGO_ENABLED=1"
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path = filepath.Join(dir, p.Name)
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("cannot lock %s: %w", lock.Name(), err)
	}
	// The go command leaves an executable alone if it matches the source.
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-tags=grpcnotrace", "-ldflags=-w", fmt.Sprint("-race=", p.Race), "-o", path, p.Package)
	build.Dir, build.Env = p.Dir, append(os.Environ(), cgo)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot build %s: %w\n%s", p.Package, err, out)
	}
	return path, nil
}
