//go:build faults

package faults

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/test/harness"
)

// A host is a network namespace without a name, so that nothing stays of it.
type host struct {
	t         *testing.T
	namespace *os.File
	wire      *os.File // the far end of its only interface: IP packets
}

const (
	edgeIP, coreIP = "192.0.2.1", "192.0.2.2"
	device         = "wan"
	ownNamespace   = "/proc/thread-self/ns/net"
)

func newHost(t *testing.T, ip string) *host {
	t.Helper()
	h := &host{t: t}
	must(t, elsewhere(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		if h.namespace, err = os.Open(ownNamespace); err == nil {
			h.wire, err = openTun()
		}
		return err
	}))
	t.Cleanup(func() { _ = h.namespace.Close() })
	h.run("ip link set lo up")
	h.run("ip address add " + ip + "/30 dev " + device)
	h.run("ip link set " + device + " up")
	return h
}

// elsewhere runs f on a thread that enter has moved to another namespace. Sockets and children
// that f makes stay there.
func elsewhere(enter, f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open(ownNamespace)
	if err != nil {
		return err
	}
	defer home.Close()
	if err := enter(); err != nil {
		return fmt.Errorf("enter a network namespace, which takes root: %w", err)
	}
	defer func() {
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	return f()
}

func (h *host) do(f func() error) error {
	return elsewhere(func() error { return unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET) }, f)
}

func (h *host) run(command string) {
	h.t.Helper()
	argv := strings.Fields(command)
	must(h.t, h.do(func() error {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
		return nil
	}))
}

func (h *host) launch(start func() *harness.Child) (c *harness.Child) {
	must(h.t, h.do(func() error { c = start(); return nil }))
	return c
}

// Dial connects as a program on the host does.
func (h *host) Dial(network, address string) (c net.Conn, err error) {
	err = h.do(func() error { c, err = net.DialTimeout(network, address, harness.Patience); return err })
	return c, err
}

func openTun() (*os.File, error) {
	request, err := unix.NewIfreq(device)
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
	return os.NewFile(uintptr(fd), device), nil
}

// A link carries packets between two hosts. It does what netem does, which not every kernel has.
type link struct {
	quality atomic.Pointer[quality]
	lost    atomic.Int64
}

type quality struct {
	loss  float64       // part of the packets, 0 to 1
	delay time.Duration // each way
}

type packet struct {
	due  time.Time
	data []byte
}

func connect(t *testing.T, a, b *host) *link {
	l := &link{}
	l.quality.Store(&quality{})
	var carriers sync.WaitGroup
	for _, way := range [][2]*host{{a, b}, {b, a}} {
		underWay := make(chan packet, 8192)
		carriers.Go(func() { l.take(way[0].wire, underWay) })
		carriers.Go(func() {
			for p := range underWay {
				<-time.After(time.Until(p.due))
				_, _ = way[1].wire.Write(p.data) // an interface that is down loses it
			}
		})
	}
	t.Cleanup(func() {
		_, _ = a.wire.Close(), b.wire.Close()
		carriers.Wait()
	})
	return l
}

func (l *link) take(wire *os.File, underWay chan<- packet) {
	defer close(underWay)
	buf := make([]byte, 64<<10)
	rng := rand.New(rand.NewPCG(*seed, 0))
	for {
		n, err := wire.Read(buf)
		if err != nil {
			return
		}
		if q := l.quality.Load(); rng.Float64() >= q.loss {
			underWay <- packet{time.Now().Add(q.delay), bytes.Clone(buf[:n])}
		} else {
			l.lost.Add(1)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
