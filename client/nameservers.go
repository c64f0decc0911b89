package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// nameServers is the fixed list of name servers and the one in use. A client
// stays with the server it chose until a call to it fails.
type nameServers struct {
	addrs   []string
	current atomic.Uint32 // index into addrs, modulo its length
	moved   broadcast     // prefer has chosen another server
}

func newNameServers(addrs []string) *nameServers {
	n := &nameServers{addrs: slices.Clone(addrs)}
	n.current.Store(rand.Uint32N(uint32(len(addrs))))
	return n
}

// prefer makes a server that has just reported a new master the one in use. The previous one may have
// failed together with the old master, so calls that wait for it are repeated.
func (n *nameServers) prefer(server uint32) {
	if n.current.Swap(server)%uint32(len(n.addrs)) != server {
		n.moved.notify()
	}
}

func isSocket(addr string) bool { return strings.HasPrefix(addr, sockets.UnixPrefix) }

// locate turns a socket that a route names into one that is configured. A sidecar knows its
// socket by its own path, which in a container is another than ours.
func (n *nameServers) locate(addr string) string {
	if isSocket(addr) && !slices.Contains(n.addrs, addr) {
		if i := slices.IndexFunc(n.addrs, isSocket); i >= 0 {
			return n.addrs[i]
		}
	}
	return addr
}

// NameServers returns the configured name servers.
func (c *Client) NameServers() []string { return slices.Clone(c.names.addrs) }

// CallNameServer sends a request to the name server in use and returns its
// response, whatever its code. A server that cannot be reached or does not
// answer is left for the next one; each is asked once at most, within ctx.
// newRequest is called once per attempt.
func (c *Client) CallNameServer(ctx context.Context, newRequest func() *protocol.Command) (*protocol.Command, error) {
	n := c.names
	var failures []error
	for left := len(n.addrs); left > 0; left-- {
		moved := n.moved.next()
		start := n.current.Load()
		addr := n.addrs[int(start)%len(n.addrs)]
		attempt, cancel := withShare(ctx, c.o.CallTimeout, left)
		stop := context.AfterFunc(moved, cancel)
		resp, err := c.Call(attempt, addr, newRequest())
		stop()
		cancel()
		if err == nil {
			return resp, nil
		}
		if moved.Err() != nil && ctx.Err() == nil {
			left++
			continue
		}
		failures = append(failures, fmt.Errorf("name server %s: %w", addr, err))
		// Others may have moved on already; then their choice stands.
		n.current.CompareAndSwap(start, start+1)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, errors.Join(failures...)
}

// withShare gives one of several attempts its part of the time left in ctx, at
// most limit: a silent first server must not use up the time of the others.
func withShare(ctx context.Context, limit time.Duration, attempts int) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok && attempts > 1 {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}
