package bench

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/test/harness"
)

var speedPrevious = flag.String("previous", "", "path of another sluice binary to measure too")

// programs is a directory with executables.
type programs string

// buildPrograms builds sluice and the other programs, all without the race detector.
func buildPrograms(b *testing.B, others ...testbin.Program) programs {
	dir, path := b.TempDir(), ""
	for _, p := range append(others, testbin.Sluice) {
		var err error
		p.Race = false
		path, err = p.Build(dir)
		must(b, err)
	}
	return programs(filepath.Dir(path))
}

// A build is a sluice binary under the name that its results get.
type build struct {
	name string
	programs
}

// builds returns the sluice in p, and that of the flag -previous.
func (p programs) builds(b *testing.B) []build {
	if *speedPrevious == "" {
		return []build{{"sluice", p}}
	}
	dir := b.TempDir()
	previous, err := filepath.Abs(*speedPrevious)
	must(b, err)
	must(b, os.Symlink(previous, filepath.Join(dir, "sluice")))
	return []build{{"sluice", p}, {"previous", programs(dir)}}
}

// start runs a program with a configuration file until the benchmark ends, and waits until it listens.
func (p programs) start(b *testing.B, address, config, name string, args ...string) process {
	dir := b.TempDir()
	must(b, os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600))
	return startServer(b, dir, address, slices.Concat([]string{filepath.Join(string(p), name)}, args, []string{"-c", "config"})...)
}

// A process is the id of a running process.
type process int

// startServer runs a command line in dir until the benchmark ends, and waits until it listens.
func startServer(b *testing.B, dir, address string, argv ...string) process {
	name := filepath.Base(argv[0])
	log, err := os.Create(filepath.Join(dir, "log"))
	must(b, err)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{}, log, log
	// In a group of its own, a suspended server gets no SIGHUP when the shell that started the benchmark exits.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	must(b, cmd.Start())
	must(b, log.Close())
	b.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait()
		if text, err := os.ReadFile(log.Name()); err == nil && b.Failed() {
			b.Logf("log of %s:\n%s", name, text)
		}
	})
	await(b, name+" to listen", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return process(cmd.Process.Pid)
}

func (p programs) startSluice(b *testing.B, address, config string) {
	p.start(b, address, "data: data\n"+config, "sluice", "run")
}

// startNATS runs a server whose JetStream domain is its name, and returns its address and a client.
func (p programs) startNATS(b *testing.B, name, moreConfig string) (string, jetstream.JetStream) {
	address := freeAddress(b)
	p.start(b, address, fmt.Sprintf("listen: %q\nserver_name: %s\njetstream {store_dir: data, domain: %[2]s}\n%s", address, name, moreConfig), "nats-server")
	return address, connectJetStream(b, address)
}

// connectJetStream returns a client that lives until the benchmark ends.
func connectJetStream(b *testing.B, address string) jetstream.JetStream {
	conn, err := nats.Connect(address, nats.Timeout(harness.Patience))
	must(b, err)
	b.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(harness.Patience))
	must(b, err)
	return js
}

func freeAddress(b *testing.B) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(b, err)
	must(b, listener.Close())
	return listener.Addr().String()
}

func await(b *testing.B, what string, reached func() bool) {
	b.Helper()
	for deadline := time.Now().Add(harness.Patience); !reached(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.Fatalf("timed out waiting for %s", what)
		}
	}
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
