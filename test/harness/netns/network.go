// Package netns gives a test hosts, which are network namespaces, and carries the packets between them.
// It does what netem does, which not every kernel has. A host reaches nothing but the hosts of its Network.
// The package needs root, /dev/net/tun and iproute2.
package netns

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Sizes of packets. Large ones cost less to carry.
const (
	EthernetMTU = 1500
	LargeMTU    = 32 << 10
)

// A Network connects hosts. They get the addresses 192.0.2.1, 192.0.2.2 and so on.
type Network struct {
	t    testing.TB
	mtu  int
	seed uint64
	lost atomic.Int64

	mu    sync.Mutex
	hosts map[netip.Addr]*Host
	links map[direction]Quality
}

type direction struct{ from, to *Host }

// Quality describes one direction of a link. The zero value is a perfect link.
type Quality struct {
	Loss  float64 // share of the packets, 0 to 1
	Delay time.Duration
}

// New returns a network without hosts. seed decides which packets are lost.
func New(t testing.TB, mtu int, seed uint64) *Network {
	return &Network{t: t, mtu: mtu, seed: seed, hosts: map[netip.Addr]*Host{}, links: map[direction]Quality{}}
}

// AddHost adds a host, which is removed when the test ends. Only the test's goroutine may call it.
func (n *Network) AddHost() *Host {
	n.t.Helper()
	var carriers sync.WaitGroup
	n.t.Cleanup(carriers.Wait)
	h := newHost(n.t, netip.AddrFrom4([4]byte{192, 0, 2, byte(len(n.hosts) + 1)}), n.mtu)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[h.ip] = h
	carriers.Go(func() { n.carry(h) })
	return h
}

// Set sets the quality of the link from one host to another, in that direction only.
func (n *Network) Set(from, to *Host, q Quality) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[direction{from, to}] = q
}

// SetBetween sets the quality of all links between two sides, in both directions.
func (n *Network) SetBetween(side, other []*Host, q Quality) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range side {
		for _, b := range other {
			n.links[direction{a, b}], n.links[direction{b, a}] = q, q
		}
	}
}

// Cut silently drops all packets between two sides.
func (n *Network) Cut(side, other []*Host) { n.SetBetween(side, other, Quality{Loss: 1}) }

// Heal makes all links perfect. Unplugged hosts stay unplugged.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.links)
}

// Lost returns how many packets the links have dropped.
func (n *Network) Lost() int64 { return n.lost.Load() }

type packet struct {
	due  time.Time
	data []byte
}

// carry delivers the packets that a host sends, until its device is closed.
func (n *Network) carry(from *Host) {
	var delays sync.WaitGroup
	defer delays.Wait()
	queues := map[*Host]chan packet{} // of the links that have had a delay
	buf := make([]byte, 64<<10)
	rng := rand.New(rand.NewPCG(n.seed, 0))
	for {
		size, err := from.tun.Read(buf)
		if err != nil {
			return
		}
		to, q := n.route(from, buf[:size])
		switch {
		case to == nil:
		case rng.Float64() < q.Loss:
			n.lost.Add(1)
		case q.Delay == 0 && queues[to] == nil:
			_, _ = to.tun.Write(buf[:size]) // an interface that is down loses it
		default:
			if queues[to] == nil {
				queue := make(chan packet, 8192)
				defer close(queue)
				queues[to] = queue
				delays.Go(func() { deliverWhenDue(to, queue) })
			}
			queues[to] <- packet{time.Now().Add(q.Delay), bytes.Clone(buf[:size])}
		}
	}
}

func deliverWhenDue(to *Host, queue <-chan packet) {
	for p := range queue {
		<-time.After(time.Until(p.due))
		_, _ = to.tun.Write(p.data)
	}
}

// route returns the destination of an IPv4 packet and the link to it, or nil if it has none.
func (n *Network) route(from *Host, data []byte) (*Host, Quality) {
	if len(data) < 20 || data[0]>>4 != 4 || from.unplugged.Load() {
		return nil, Quality{}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.hosts[netip.AddrFrom4([4]byte(data[16:20]))]
	if to == nil || to.unplugged.Load() {
		return nil, Quality{}
	}
	return to, n.links[direction{from, to}]
}
