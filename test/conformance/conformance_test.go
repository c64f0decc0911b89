//go:build conformance

package conformance

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const (
	// classTime is the most that a class may take; the slowest waits for delays of a minute.
	classTime = 5 * time.Minute
	// tries a class has: Apache's own servers do not pass all of them each time, as some
	// tests depend on when a consumer has got its queues.
	tries = 3
)

// elsewhere are classes that need servers in their own process, or features that only
// such a one can be told to have.
var elsewhere = regexp.MustCompile(`/(dledger|tls|lmq)/|BaseBroadCastIT`)

func TestApache(t *testing.T) {
	classpath := prepare(t)
	namesrv := startCluster(t)
	var results report
	t.Cleanup(func() { fmt.Print(results.String()) })
	for _, class := range classes(t) {
		name := strings.TrimPrefix(class, "org.apache.rocketmq.test.")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for try := 1; ; try++ {
				out, err := runClass(t.Context(), classpath, namesrv, class)
				if err == nil {
					results.pass(name, out)
					break
				}
				keep(t, fmt.Sprintf("%s.%d", class, try), out)
				if try == tries {
					t.Fatalf("%v\n%s", err, failures(out))
				}
				results.retry(name, try, err, out)
			}
		})
	}
}

// prepare fetches the tests and compiles what stands between them and our servers.
func prepare(t *testing.T) (classpath string) {
	t.Helper()
	target, err := filepath.Abs("target")
	if err != nil {
		t.Fatal(err)
	}
	lib, compiled := filepath.Join(target, "lib"), filepath.Join(target, "classes")
	if _, err := os.Stat(testJar(lib)); err != nil {
		command(t, "mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory="+lib)
	}
	command(t, "javac", "-nowarn", "-cp", filepath.Join(lib, "*"), "-d", compiled, "src/org/apache/rocketmq/test/base/BaseConf.java")
	return compiled + string(filepath.ListSeparator) + filepath.Join(lib, "*")
}

func testJar(lib string) string { return filepath.Join(lib, "rocketmq-test-4.9.4-tests.jar") }

func command(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// classes lists the classes with tests.
func classes(t *testing.T) []string {
	t.Helper()
	jar, err := zip.OpenReader(testJar("target/lib"))
	if err != nil {
		t.Fatal(err)
	}
	defer jar.Close()
	var found []string
	for _, f := range jar.File {
		if class, ok := strings.CutSuffix(f.Name, "IT.class"); ok && !elsewhere.MatchString(f.Name) {
			found = append(found, strings.ReplaceAll(class, "/", ".")+"IT")
		}
	}
	slices.Sort(found)
	return found
}

// startCluster starts a name server and two brokers.
func startCluster(t *testing.T) (namesrv string) {
	t.Helper()
	dir, namesrv := t.TempDir(), harness.FreeAddr(t)
	harness.Launch(t, "namesrv", harness.WriteConfig(t, "namesrv", `
roles: [namesrv]
data: %s
namesrv: {listen: "%s"}
`, filepath.Join(dir, "namesrv"), namesrv))
	for _, name := range []string{"broker-a", "broker-b"} {
		listen := harness.FreeAddr(t)
		harness.Launch(t, name, harness.WriteConfig(t, name, `
roles: [broker]
data: %s
broker: {name: %s, listen: "%s", namesrv: ["%s"], flush: async, store: {segment: 64MiB}}
`, filepath.Join(dir, name), name, listen, namesrv)).Ready(func(ctx context.Context) error {
			// Every broker has a topic of its own name.
			answer, err := harness.Ask(ctx, namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: name})
			if err != nil {
				return err
			}
			return answer.Err()
		})
	}
	return namesrv
}

// runClass runs the tests of a class in a JVM of its own.
func runClass(ctx context.Context, classpath, namesrv, class string) (out []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, classTime)
	defer cancel()
	home, err := os.MkdirTemp("", "conformance-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(home)
	cmd := exec.CommandContext(ctx, "java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote", "-cp", classpath,
		"-Duser.home="+home, "-Drocketmq.client.logRoot="+home, "-Dconformance.namesrv="+namesrv, "org.junit.runner.JUnitCore", class)
	cmd.Dir = home
	out, err = cmd.CombinedOutput()
	if ctx.Err() != nil {
		err = fmt.Errorf("not done within %v", classTime)
	}
	if err == nil && !bytes.Contains(out, []byte("\nOK (")) {
		err = fmt.Errorf("no test ran")
	}
	return out, err
}

// failures are the lines of JUnit's report that name a failed test, with the reason.
func failures(out []byte) string {
	var b strings.Builder
	lines := strings.Split(string(out), "\n")
	for i, line := range lines {
		if numbered.MatchString(line) {
			fmt.Fprintln(&b, line)
			if i+1 < len(lines) {
				fmt.Fprintln(&b, "   ", lines[i+1])
			}
		}
	}
	return b.String()
}

var numbered = regexp.MustCompile(`^\d+\) `)

// keep saves the output of a failed class.
func keep(t *testing.T, class string, out []byte) {
	t.Helper()
	dir := filepath.Join("target", "failed")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Error(err)
	} else if err := os.WriteFile(filepath.Join(dir, class+".txt"), out, 0o644); err != nil {
		t.Error(err)
	}
}
