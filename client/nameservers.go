package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// nameServers is the fixed list of name servers and the one in use. A client
// stays with the server it chose until a call to it fails.
type nameServers struct {
	lookup.Servers
	moved broadcast // prefer has chosen another server
}

func newNameServers(c *Client) *nameServers {
	n := new(nameServers)
	n.Servers = lookup.Servers{
		Addrs: slices.Clone(c.o.NameServers), Timeout: c.o.CallTimeout, LastTimeout: c.o.CallTimeout, Moved: n.moved.next,
		Hung: func(addr string) bool { return c.server(addr).hung.Load() },
		Skip: func(addr string, first *protocol.Command) bool {
			return errors.Is(responseError(first), ErrDenied) || c.isHung(addr)
		},
	}
	n.Current.Store(rand.Uint32N(uint32(len(n.Addrs))))
	return n
}

// prefer makes a server that has just reported a new master the one in use. The previous one may have
// failed together with the old master, so calls that wait for it are repeated.
func (n *nameServers) prefer(server uint32) {
	if n.Current.Swap(server) != server {
		n.moved.notify()
	}
}

func isSocket(addr string) bool { return strings.HasPrefix(addr, sockets.UnixPrefix) }

// locate turns a socket that a route names into one that is configured. A sidecar knows its
// socket by its own path, which in a container is another than ours.
func (n *nameServers) locate(addr string) string {
	if isSocket(addr) && !slices.Contains(n.Addrs, addr) {
		if i := slices.IndexFunc(n.Addrs, isSocket); i >= 0 {
			return n.Addrs[i]
		}
	}
	return addr
}

// NameServers returns the configured name servers.
func (c *Client) NameServers() []string { return slices.Clone(c.names.Addrs) }

// CallNameServer sends a request to the name server in use and returns its
// response, whatever its code. A server that cannot be reached or does not
// answer is left for the next one; each is asked once at most, within ctx.
// newRequest is called once per attempt.
func (c *Client) CallNameServer(ctx context.Context, newRequest func() *protocol.Command) (*protocol.Command, error) {
	resp, err := c.names.Ask(ctx, calling(c, newRequest))
	return resp.Command, err
}

// calling returns a call that sends a new request each time.
func calling(c *Client, newRequest func() *protocol.Command) lookup.Call {
	return func(ctx context.Context, addr string) (*protocol.Command, error) {
		return c.Call(ctx, addr, newRequest())
	}
}
