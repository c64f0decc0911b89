package link

import (
	"context"
	"errors"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/sockets"
)

const (
	// stagger is the head start of an attempt to connect over the next one, as in RFC 8305.
	stagger = 250 * time.Millisecond
	// muteStagger is the head start over an address that accepts connections and does not work. It may be much
	// nearer than the others.
	muteStagger = 2 * time.Second
)

// keepAlive costs 30 KB a day for an idle connection; Go's default costs 600 KB.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Minute, Interval: 15 * time.Second, Count: 8}

// system is the operating system's network with slow keep-alive probes.
type system struct{ sockets.Network }

func (s system) Dial(ctx context.Context, address string) (net.Conn, error) {
	if _, unix := sockets.UnixPath(address); unix {
		return s.Network.Dial(ctx, address)
	}
	return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", address)
}

// dialDirect connects to address, which is that of server, or of a proxy or a tunnel to it.
func (l *Link) dialDirect(ctx context.Context, address, server string) (*conn, error) {
	host, port, err := net.SplitHostPort(address)
	_, unix := sockets.UnixPath(address)
	tcp := err == nil && !unix
	remote := tcp && address == server && l.mustBeRemote(host)
	if remote && namesThisHost(host) {
		return nil, loopbackError(address)
	}
	if _, err := netip.ParseAddr(host); !tcp || err == nil || host == "" || l.resolver == nil {
		return l.connect(ctx, address, server, nil)
	}
	candidates, err := l.resolver.resolve(ctx, host, port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if remote {
		if candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return leadsHere(c.ip) }); len(candidates) == 0 {
			return nil, loopbackError(address)
		}
	}
	return l.race(ctx, candidates, server)
}

// connect makes one attempt.
func (l *Link) connect(ctx context.Context, address, server string, judge func(works bool)) (*conn, error) {
	began := time.Now()
	nc, err := l.Network.Dial(ctx, address)
	if err != nil {
		l.charge(failedAttemptBytes(err, time.Since(began)))
		return nil, err
	}
	return l.adopt(nc, server, judge)
}

// failedAttemptBytes estimates the cost of an attempt to connect. The kernel repeats a SYN after 1, 3, 7 … seconds.
func failedAttemptBytes(err error, took time.Duration) int64 {
	const synBytes, resetBytes = 60, 40
	syns := int64(bits.Len64(uint64(took/time.Second) + 1))
	switch failure, ok := errors.AsType[net.Error](err); {
	case errors.Is(err, syscall.ECONNREFUSED):
		return syns*synBytes + resetBytes
	case errors.Is(err, context.Canceled), ok && failure.Timeout():
		return syns * synBytes
	}
	return 0 // no route: nothing has left this host or its site
}

// race returns the first connection to any candidate, or the first failure. Candidates that fail or lose move to the back.
func (l *Link) race(ctx context.Context, candidates []candidate, server string) (*conn, error) {
	winner, _, err := Race(ctx, len(candidates), func(i int) time.Duration { return candidates[i].delay() }, func(ctx context.Context, i int) (net.Conn, error) {
		c, err := l.connect(ctx, candidates[i].address, server, func(works bool) { l.resolver.judge(candidates[i], works) })
		if err != nil {
			l.resolver.demote(candidates[i])
		}
		return c, err
	})
	if failures, failed := errors.AsType[Failures](err); failed {
		return nil, failures[0]
	}
	return winner.(*conn), nil
}

// delay returns the head start that earlier candidates get.
func (c candidate) delay() time.Duration {
	if c.mute {
		return muteStagger
	}
	return stagger
}
