// Package link is the network under one upstream: its driver, reports, replies and downlinks all dial through one
// Link. It resolves names (resolver.go, direct.go), passes proxies (proxy.go), counts bytes (conn.go), slows down
// rejected logins (logins.go), and keeps advertised addresses from leading to this host (loopback.go).
// A Meter closes a connection whose requests go unanswered while no bytes move, and silence.go one on which
// a downlink waits in vain.
//
// Under a Link's lock, only that of a clock is taken. It is never held across a network call.
package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sockets"
)

// maxAddresses bounds each table whose keys come from servers.
const maxAddresses = 1024

// Options configure a Link.
type Options struct {
	// Network replaces the operating system's network, with its DNS and proxies. It gets addresses unchanged.
	Network sockets.Network
	// Hosts are the names or IP addresses of the configured servers. All others count as advertised by those.
	Hosts []string
	// Tunnel, if set, returns a Network that carries each connection over one that it dials on below. Its
	// connections return that one from a method NetConn, as those of TLS do.
	Tunnel func(below sockets.Network) sockets.Network
}

// A Link is a sockets.Network for the connections to one upstream. It is safe for concurrent use.
type Link struct {
	sockets.Network // listens, and dials IP addresses or, without a resolver, everything

	tunnel   sockets.Network // nil without Options.Tunnel
	resolver *resolver       // nil with Options.Network
	proxy    *proxy          // nil without one

	fence atomic.Pointer[func(context.Context) error]
	cork  atomic.Pointer[context.Context] // see Corked

	dailyBudget atomic.Int64 // bytes; 0 without one
	untilAlarm  atomic.Int64 // estimated bytes; see NotifyAfter
	alarm       atomic.Pointer[wake.Signal]

	mu      sync.Mutex
	conns   map[*conn]struct{}
	cutAt   time.Time // see CutSince
	settled int64     // bytes of closed connections and failed attempts
	stopped error
	hosts   configuredHosts
	logins  logins
	time    *serverTime // nil before ShareTime
}

// New returns a Link. It reads the proxy variables of the environment, and opens no connection.
func New(o Options) *Link {
	l := &Link{Network: o.Network, conns: map[*conn]struct{}{}, hosts: newConfiguredHosts(o.Hosts), logins: newLogins()}
	if o.Network == nil {
		l.Network, l.proxy = system{sockets.OrSystem(nil)}, proxyFrom(os.Getenv)
		l.resolver = newResolver(lookUp, l.charge)
	}
	if o.Tunnel != nil {
		l.tunnel = o.Tunnel(belowTunnel{l})
	}
	return l
}

// Wrap returns network if it is a Link, and else a new Link on it. network may be nil; see Options.
func Wrap(network sockets.Network, hosts []string) *Link {
	if l, ok := network.(*Link); ok {
		return l
	}
	return New(Options{Network: network, Hosts: hosts})
}

// Dial connects to host:port or to a unix socket. It fails at once while the Link is stopped, or pauses after
// a rejected login. The connection that it gives to the caller or to a tunnel implements syscall.Conn.
func (l *Link) Dial(ctx context.Context, address string) (c net.Conn, err error) {
	if err := l.admit(address); err != nil {
		return nil, err
	}
	if fence := l.fence.Load(); fence != nil && l.tunnel != nil {
		if err := (*fence)(ctx); err != nil {
			return nil, err
		}
	}
	if l.tunnel != nil {
		c, err = l.tunnel.Dial(context.WithValue(ctx, serverKey{}, address), address)
	} else {
		c, err = l.open(ctx, address, address)
	}
	if _, refused := errors.AsType[refusal](err); refused || IsCertificateError(err) {
		l.Rejected(address, err)
	}
	return c, err
}

// FenceTunnels has each new tunnel wait for fence, and fail with its error.
func (l *Link) FenceTunnels(fence func(context.Context) error) { l.fence.Store(&fence) }

// serverKey is the context key of the address given to Link.Dial.
type serverKey struct{}

// belowTunnel is the Network on which a tunnel dials.
type belowTunnel struct{ *Link }

func (b belowTunnel) Dial(ctx context.Context, address string) (net.Conn, error) {
	server, _ := ctx.Value(serverKey{}).(string)
	return b.open(ctx, address, cmp.Or(server, address))
}

// open connects to address, which is that of server or of a tunnel to it.
func (l *Link) open(ctx context.Context, address, server string) (net.Conn, error) {
	if l.proxy.appliesTo(address) {
		return l.dialProxy(ctx, address, server)
	}
	if there, ok := l.atProxiedHost(address); ok {
		c, err := l.dialProxy(ctx, there, server)
		if err != nil {
			return nil, fmt.Errorf("%w; %w", loopbackError(address), err)
		}
		return c, nil
	}
	c, err := l.dialDirect(ctx, address, server)
	if err != nil {
		return nil, err
	}
	l.locate(address, c.location())
	return c, nil
}

func (l *Link) admit(address string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped != nil {
		return l.stopped
	}
	return l.logins.admit(address)
}

// Stop closes all connections. Dial returns cause until Resume is called.
func (l *Link) Stop(cause error) {
	l.mu.Lock()
	l.stopped = cause
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range conns {
		c.abort(cause)
	}
}

// Resume undoes Stop.
func (l *Link) Resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = nil
}

// Bytes returns the bytes sent and received so far, with IP and TCP headers, retransmissions, failed attempts to
// connect and DNS lookups. It makes a system call for each open connection.
func (l *Link) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytesLocked()
}

// Connected reports whether a connection is open.
func (l *Link) Connected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns) > 0
}

// CutSince reports whether a connection that worked and carried more than a login has ended since t.
func (l *Link) CutSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cutAt.After(t)
}

func (l *Link) bytesLocked() int64 {
	total := l.settled
	for c := range l.conns {
		total += c.bytesLocked()
	}
	return total
}

// NotifyAfter signals once, without blocking, when Bytes has grown by about n. It replaces the previous request.
func (l *Link) NotifyAfter(n int64, signal wake.Signal) {
	l.alarm.Store(&signal)
	l.untilAlarm.Store(max(n, 1))
}

// moved counts bytes towards the signal of NotifyAfter.
func (l *Link) moved(n int64) {
	if left := l.untilAlarm.Add(-n); left <= 0 && left+n > 0 {
		l.alarm.Load().Notify()
	}
}

// charge counts bytes that belong to no connection.
func (l *Link) charge(n int64) {
	l.mu.Lock()
	l.settled += n
	l.mu.Unlock()
	l.moved(n)
}
