package node_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/sockets/socketstest"
)

// inputSpecs returns the rows of the sidecar's inputs.
func inputSpecs() []listen.Spec {
	return slices.DeleteFunc(slices.Clone(listen.Table), func(s listen.Spec) bool { return !strings.HasPrefix(s.Section, "sidecar.inputs.") })
}

// freeAddress returns a value for the key of s.
func freeAddress(t *testing.T, s listen.Spec) string {
	if s.Network.IsUnix() {
		return filepath.Join(socketstest.Dir(t), "input.sock")
	}
	return "127.0.0.1:0"
}

func TestEveryInputListensAtItsReportedAddress(t *testing.T) {
	fixture.Slow(t)
	for _, role := range []string{"none", "master"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			m := offlineSidecar(t, 1, role)
			for _, s := range inputSpecs() {
				m.set(s.Key() + "=" + freeAddress(t, s))
			}
			m.start()
			<-m.Started()
			for _, s := range inputSpecs() {
				address := strings.TrimPrefix(m.Addr(node.ListenerName(s.Name)), sockets.UnixPrefix)
				conn, err := net.Dial(string(s.Network), address)
				if err != nil || strings.HasSuffix(address, ":0") {
					t.Fatalf("%s is reported at %q: %v", s.Key(), address, err)
				}
				fixture.Must(t, conn.Close())
			}
		})
	}
}

// bindAsSystemd returns a bound socket for s, and its address as the value of the key.
func bindAsSystemd(t *testing.T, s listen.Spec) (*os.File, string) {
	var socket io.Closer
	var addr net.Addr
	if s.Network.IsDatagram() {
		conn, err := net.ListenPacket(string(s.Network), freeAddress(t, s))
		fixture.Must(t, err)
		socket, addr = conn, conn.LocalAddr()
	} else {
		l, err := net.Listen(string(s.Network), freeAddress(t, s))
		fixture.Must(t, err)
		socket, addr = l, l.Addr()
	}
	t.Cleanup(func() { _ = socket.Close() })
	file, err := socket.(interface{ File() (*os.File, error) }).File()
	fixture.Must(t, err)
	return file, addr.String()
}

func TestSlaveLeavesNothingQueuedAtAnyInput(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	master := offlineSidecar(t, 1, "master")
	master.start()
	m := offlineSidecar(t, 2, "slave", "sidecar.inputs.rocketmq.vip_channel=false")
	m.master = master.Addr(node.Replication)
	files := map[string]*os.File{}
	for _, s := range inputSpecs() {
		file, address := bindAsSystemd(t, s)
		files[s.Key()] = file
		m.set(s.Key() + "=" + address)
		conn, err := net.Dial(string(s.Network), address)
		fixture.Must(t, err)
		_, err = io.WriteString(conn, "hello\n")
		fixture.Must(t, errors.Join(err, conn.Close()))
	}
	inherited, err := sockets.NewSet(slices.Collect(maps.Values(files)))
	fixture.Must(t, err)
	m.writeFile()
	n, err := node.OpenWithSockets(m.options, inherited, 0)
	fixture.Must(t, err)
	done := make(chan error, 1)
	go func() { done <- n.Run(t.Context()) }()
	t.Cleanup(func() { fixture.Must(t, <-done) })

	for key, file := range files {
		socket, err := file.SyscallConn()
		fixture.Must(t, err)
		fixture.Eventually(t, func() (err error) {
			var queued int
			fixture.Must(t, socket.Control(func(fd uintptr) { queued, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) }))
			if queued > 0 {
				return fmt.Errorf("the standby does not discard what arrives at %s", key)
			}
			return err
		})
	}
}
