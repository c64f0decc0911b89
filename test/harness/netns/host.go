package netns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/test/harness"
)

// Device is the name of a host's only interface besides loopback.
const Device = "wan"

const ownNamespace = "/proc/thread-self/ns/net"

// A Host is a network namespace. It has no name, so it ends with its last process and socket.
// It is a sockets.Network.
type Host struct {
	t         testing.TB
	ip        netip.Addr
	namespace *os.File
	tun       *os.File // the far end of Device: IP packets
	unplugged atomic.Bool
}

func newHost(t testing.TB, ip netip.Addr, mtu int) *Host {
	t.Helper()
	h := &Host{t: t, ip: ip}
	err := onThread(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		if h.namespace, err = os.Open(ownNamespace); err == nil {
			h.tun, err = openTun()
		}
		return err
	})
	t.Cleanup(func() { _, _ = h.tun.Close(), h.namespace.Close() })
	if err != nil {
		t.Fatal(err)
	}
	h.Run("ip link set lo up")
	h.Run(fmt.Sprintf("ip address add %s/24 dev %s", ip, Device))
	h.Run(fmt.Sprintf("ip link set %s mtu %d up", Device, mtu))
	return h
}

// IP returns the host's address.
func (h *Host) IP() string { return h.ip.String() }

// Addr returns the address of a port on the host.
func (h *Host) Addr(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// Unplug drops all packets to and from the host until Plug is called. Neither end is told.
func (h *Host) Unplug() { h.unplugged.Store(true) }

// Plug undoes Unplug.
func (h *Host) Plug() { h.unplugged.Store(false) }

// Do runs f on the host. The sockets and processes that its goroutine creates stay there.
func (h *Host) Do(f func() error) error {
	return onThread(func() error { return unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET) }, f)
}

// Run runs a command, whose arguments are separated by spaces, and fails the test if it fails.
func (h *Host) Run(command string) {
	h.t.Helper()
	argv := strings.Fields(command)
	var out []byte
	if err := h.Do(func() (err error) { out, err = exec.Command(argv[0], argv[1:]...).CombinedOutput(); return err }); err != nil {
		h.t.Fatalf("%s: %v: %s", command, err, out)
	}
}

// Launch calls start on the host.
func (h *Host) Launch(start func() *harness.Child) (c *harness.Child) {
	h.t.Helper()
	if err := h.Do(func() error { c = start(); return nil }); err != nil {
		h.t.Fatal(err)
	}
	return c
}

// Dial connects to a TCP address. It accepts no host name, which would be resolved outside the namespace.
func (h *Host) Dial(ctx context.Context, address string) (conn net.Conn, err error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("dial %q: %w", address, err)
	}
	err = h.Do(func() error { conn, err = new(net.Dialer).DialContext(ctx, "tcp4", address); return err })
	return conn, err
}

// Listen binds a TCP address.
func (h *Host) Listen(address string) (l net.Listener, err error) {
	err = h.Do(func() error { l, err = net.Listen("tcp4", address); return err })
	return l, err
}

// HTTPClient returns a client that connects from the host.
func (h *Host) HTTPClient() *http.Client {
	client := harness.HTTPClient(h)
	h.t.Cleanup(client.CloseIdleConnections)
	return client
}

// onThread runs f on a thread that enter has moved to another namespace.
func onThread(enter, f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open(ownNamespace)
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer func() { _ = home.Close() }()
	if err := enter(); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter a network namespace, which needs root: %w", err)
	}
	defer func() {
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	return f()
}

func openTun() (*os.File, error) {
	request, err := unix.NewIfreq(Device)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), Device), nil
}

// A NATSDialer makes a NATS client connect from a host.
type NATSDialer struct {
	Host    *Host
	Timeout time.Duration // 0: harness.Patience
}

// Dial implements nats.CustomDialer.
func (d NATSDialer) Dial(_, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(d.Timeout, harness.Patience))
	defer cancel()
	return d.Host.Dial(ctx, address)
}
