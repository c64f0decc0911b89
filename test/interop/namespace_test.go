//go:build interop

package interop

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// isolated runs a scenario in a network namespace that has only loopback, by running the test again in
// a child process. Apache's HA port listens on all addresses, whatever bindAddress says.
func isolated(t *testing.T, scenario func(t *testing.T)) {
	t.Helper()
	if inNamespace {
		if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
			t.Fatalf("cannot start loopback: %v: %s", err, out)
		}
		scenario(t)
		return
	}
	for _, build := range []func() (string, error){sluice, goClient, java} {
		program(t, build)
	}
	var pattern []string
	for name := range strings.SplitSeq(t.Name(), "/") {
		pattern = append(pattern, "^"+regexp.QuoteMeta(name)+"$")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run="+strings.Join(pattern, "/"),
		"-test.short="+flag.Lookup("test.short").Value.String())
	cmd.Env = append(os.Environ(), namespaceVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	switch {
	case cmd.Process == nil:
		t.Fatalf("cannot enter a network namespace, which takes root: %v", err)
	case err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" "):
		t.Fatalf("in the namespace: %v\n%s", err, out)
	}
}
