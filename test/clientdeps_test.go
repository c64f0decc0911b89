package test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// clientDependencies is everything outside the standard library that the SDK may import, directly or not.
// remoting also holds a server, which the linker drops; see TestAClientProgramLinksNoServer.
var clientDependencies = []string{
	module + "/client",
	module + "/client/admin",
	module + "/client/internal/...",
	module + "/client/rebalance",
	module + "/internal/net/fdlimit",
	module + "/internal/net/otherhosts",
	module + "/internal/net/prelogin",
	module + "/internal/net/rawsocket",
	module + "/internal/rocketmq/errcode",
	module + "/internal/rocketmq/handler",
	module + "/internal/rocketmq/lookup",
	module + "/internal/rocketmq/queueepoch",
	module + "/internal/rocketmq/timeshift",
	module + "/internal/sched/longlock",
	module + "/internal/sched/membudget",
	module + "/internal/sched/wake",
	module + "/internal/text/javahash",
	module + "/internal/text/javaprops",
	module + "/internal/text/pemfile",
	module + "/protocol/...",
	module + "/remoting",
	module + "/sockets",
	"github.com/klauspost/compress/...",
	"github.com/pierrec/lz4/v4/...",
	"golang.org/x/sync/...",
	"golang.org/x/sys/...",
	"golang.org/x/time/rate",
}

func TestTheClientImportsNoServerCode(t *testing.T) {
	unwanted := []string{"testing/...", "net/http/...", "os/exec", "flag"}
	format := "{{.ImportPath}} {{.Standard}}"
	list := goTool(t, "list", "-deps", "-f", format, module+"/client", module+"/client/admin")
	if !strings.Contains(list, module+"/remoting false\n") {
		t.Fatalf("the list lacks remoting:\n%s", list)
	}
	for line := range strings.Lines(list) {
		pkg, standard, _ := strings.Cut(strings.TrimSpace(line), " ")
		if matchAny(unwanted, pkg) || standard != "true" && !matchAny(clientDependencies, pkg) {
			t.Errorf("the client depends on %s", pkg)
		}
	}
}

// goTool runs the go command and returns its standard output.
func goTool(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

// go mod tidy records the modules that a program's packages import, and those that these packages' tests import.
func TestTheClientAddsSevenModulesToGoSum(t *testing.T) {
	ours := `{{with .Module}}{{if .Main}}{{$.ImportPath}}{{end}}{{end}}`
	packages := strings.Fields(goTool(t, "list", "-deps", "-f", ours, module+"/client", module+"/client/admin"))
	args := []string{"list", "-deps", "-test", "-tags", "system", "-f", `{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}`}
	got := strings.Fields(goTool(t, append(args, packages...)...))
	slices.Sort(got)
	want := []string{
		"github.com/cespare/xxhash/v2", "github.com/klauspost/compress", "github.com/pierrec/lz4/v4", "go.uber.org/goleak",
		"golang.org/x/sync", "golang.org/x/sys", "golang.org/x/time",
	}
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("the SDK and its tests import %q, want %q; move tests that need more to test/sdk", got, want)
	}
}
