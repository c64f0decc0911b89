package node_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// The test acts as the service manager through a start, a reload and a stop.
func TestRunTellsSystemd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = socket.Close() }()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "120000000")
	await := func(prefix string) string {
		t.Helper()
		_ = socket.SetReadDeadline(time.Now().Add(time.Minute))
		for b := make([]byte, 4096); ; {
			n, err := socket.Read(b)
			if err != nil {
				t.Fatalf("no %s: %v", prefix, err)
			}
			if rest, ok := strings.CutPrefix(string(b[:n]), prefix); ok {
				return strings.TrimSpace(rest)
			}
		}
	}
	now := func() int64 {
		var at unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &at)
		return at.Nano() / 1000
	}
	ctx, cancel := context.WithCancel(t.Context())
	options, done := nodetest.Options(memnet.New(), t.TempDir()), make(chan error, 1)
	go func() { done <- node.RunService(ctx, options, func(*node.Node) {}) }()
	await("READY=1")
	await("WATCHDOG=1")
	await("STATUS=")
	asked := now()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if stamp, _ := strconv.ParseInt(await("RELOADING=1\nMONOTONIC_USEC="), 10, 64); stamp < asked || stamp > now() {
		t.Errorf("asked at %d, stamped %d", asked, stamp)
	}
	await("READY=1")
	cancel()
	await("STOPPING=1")
	must(t, <-done)
}

func TestOpenAndRunLeaveTheProcessAlone(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "missing")) // a notification would log a warning
	t.Setenv("LISTEN_FDS", "0")                                      // taking systemd's sockets would unset it
	t.Setenv("SLUICE_BROKER_NAME", "from-environment")
	fixture.Bubble(t, func(t *testing.T) {
		limit := debug.SetMemoryLimit(-1)
		n := nodetest.Start(t, memnet.New(), t.TempDir())
		synctest.Wait()
		if debug.SetMemoryLimit(-1) != limit {
			t.Error("the memory limit was changed")
		}
		if os.Getenv("LISTEN_FDS") == "" || strings.Contains(n.Log.String(), "systemd") {
			t.Error("the node interacted with systemd")
		}
		if n.Config().Broker.Name == "from-environment" {
			t.Error("the node read the environment")
		}
	})
}
