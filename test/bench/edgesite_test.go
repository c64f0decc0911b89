//go:build interop

package bench

import (
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// A site is an edge host with a disk of its own, and a core host. They reach only each other.
type site struct {
	programs
	b          *testing.B
	network    *netns.Network
	edge, core *netns.Host
	disk       string         // mount point
	uplink     string         // the address at which the core serves the edge
	tls        fixture.Issued // of the core
}

func newSite(b *testing.B, p programs) *site {
	b.ReportMetric(0, "ns/op")
	network := netns.New(b, netns.EthernetMTU, 1)
	s := &site{programs: p, b: b, network: network, edge: network.AddHost(), core: network.AddHost(), disk: mountDisk(b)}
	s.uplink = s.core.Addr(9443)
	s.tls = fixture.Issue(b, nil, x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.ParseIP(s.core.IP())}})
	s.edge.Run("ip -6 address flush dev " + netns.Device) // or it would look for routers
	return s
}

// mountDisk mounts a new ext4 until the benchmark ends. Its image is in memory and has no name, so it ends with the mount.
func mountDisk(b *testing.B) string {
	image, err := os.CreateTemp("/dev/shm", "bench-edge")
	must(b, err)
	defer func() { must(b, os.Remove(image.Name())) }()
	fixture.Must(b, image.Truncate(8<<30), image.Close())
	dir := b.TempDir()
	run(b, "mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", image.Name())
	run(b, "mount", "-o", "loop,noatime,noinit_itable", image.Name(), dir) // no writes in the background
	b.Cleanup(func() { must(b, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// on calls f on a host, where its processes and connections stay.
func (s *site) on(h *netns.Host, f func()) {
	must(s.b, h.Do(func() error {
		f()
		return nil
	}))
}

// linkBytes returns the size of all IP packets that the edge has sent and received.
func (s *site) linkBytes() (total float64) {
	const received, sent = 0, 8
	s.on(s.edge, func() { total = s.sumOfFields("/proc/thread-self/net/dev", netns.Device+":", received, sent) })
	return total
}

// writtenBytes syncs the edge's disk, and returns all that its block device has been given.
func (s *site) writtenBytes() float64 {
	dir, err := os.Open(s.disk)
	must(s.b, err)
	var info unix.Stat_t
	fixture.Must(s.b, unix.Syncfs(int(dir.Fd())), dir.Close(), unix.Stat(s.disk, &info))
	const sectorsWritten, sectorBytes = 6, 512
	return sectorBytes * s.sumOfFields(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)), "", sectorsWritten)
}

// sumOfFields adds up some of the numbers that follow a label in a file.
func (s *site) sumOfFields(path, label string, indexes ...int) (sum float64) {
	text, err := os.ReadFile(path)
	must(s.b, err)
	_, numbers, _ := strings.Cut(string(text), label)
	for _, i := range indexes {
		n, err := strconv.ParseFloat(strings.Fields(numbers)[i], 64)
		must(s.b, err)
		sum += n
	}
	return sum
}

// sensor returns an endless source of readings, whose times are an interval apart with up to 5 ms of jitter.
func sensor(interval time.Duration) func() string {
	rng, n := rand.New(rand.NewPCG(1, 1)), 0
	return func() string {
		n++
		return reading(rng, n, (time.Duration(n)*interval).Milliseconds()+rng.Int64N(5))
	}
}
