//go:build soak

package soak

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/soak/wallclock"
)

var (
	durationFlag = flag.Duration("duration", 2*time.Minute, "how long new rounds of faults begin")
	seedFlag     = flag.Uint64("seed", 1, "seed of the faults, the messages and the power cuts; 0 takes a fresh one")
	faultsFlag   = flag.String("faults", "", "regular expression that selects faults by name")
	binaryFlag   = flag.String("binary", "", "absolute path of the program to test, without faults of clocks; default: build this tree")
	logsFlag     = flag.String("logs", "../../bin/soak", "directory in which a failure leaves its logs and disks")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := enterMountNamespace(); err != nil {
		fmt.Fprintln(os.Stderr, "cannot enter a mount namespace:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// chooseBinary builds this tree with clocks that can be set, unless a flag names a program. It returns the possible faults.
func chooseBinary(t *testing.T) []fault {
	if *binaryFlag != "" {
		harness.UseBinary(*binaryFlag)
		return faults
	}
	path, err := wallclock.Build(t.TempDir(), testbin.Sluice.Package)
	fixture.Must(t, err)
	harness.UseBinary(path)
	return slices.Concat(faults, clockFaults)
}

// enterMountNamespace restarts the program in a mount namespace of its own, so that no mount outlives it.
//
// A FUSE mount lasts while any namespace has a copy of it. The new namespace therefore drops its copies of other tests'
// disks, and passes its own unmounts on to the namespaces of the hosts.
func enterMountNamespace() error {
	const marker = "SOAK_HAS_NAMESPACE"
	if os.Getenv(marker) != "" {
		return nil
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	const script = `umount --all --lazy --types fuse.lossy; mount --make-rshared / && exec "$@"`
	args := append([]string{unshare, "--mount", "--propagation", "private", "sh", "-c", script, "sh"}, os.Args...)
	return syscall.Exec(unshare, args, append(os.Environ(), marker+"=1"))
}
