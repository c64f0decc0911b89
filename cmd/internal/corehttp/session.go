package corehttp

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
)

const (
	sessionLinger   = 15 * time.Second // how long an unused session keeps its connections
	maxIdleSessions = 256              // while there are more sessions, none lingers
	// avoidFor is how long requests that have a choice avoid a master that has not responded.
	avoidFor = 10 * time.Second
)

// A caller is all that brokers can know of a client.
type caller struct {
	user, password string
	host           netip.Addr
}

// A session is the remoting client that acts for a caller.
type session struct {
	brokers *Brokers
	from    netip.AddrPort
	client  *remoting.Client
	close   context.CancelFunc

	requests int         // that share it now; guarded by Brokers.mu
	linger   *time.Timer // likewise; nil while it is in use
}

// newSessionLocked returns a session that runs until it is closed, or until the Brokers stop.
func (b *Brokers) newSessionLocked(c ingest.Client) *session {
	s := &session{brokers: b, from: c.Addr}
	s.client = remoting.NewClient(remoting.ClientOptions{
		Network: s, SmallBuffers: true, Logger: b.o.Logger,
		Signer: signature.NewSigner(signature.Credentials{AccessKey: c.User, SecretKey: cmp.Or(c.Password, rand.Text())}),
	})
	var ctx context.Context
	if ctx, s.close = context.WithCancel(b.alive); ctx.Err() == nil {
		b.running.Go(func() { _ = s.client.Run(ctx) }) // it fails only for wrong options
	}
	return s
}

// share returns the session for a client's sends and commits, and the function that ends its use.
func (b *Brokers) share(c ingest.Client) (_ *session, release func()) {
	key := caller{c.User, c.Password, c.Addr.Addr()}
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.sessions[key]
	if s == nil {
		s = b.newSessionLocked(c)
		b.sessions[key] = s
	}
	if s.requests++; s.linger != nil {
		s.linger.Stop()
	}
	closeIfUnusedLocked := func() {
		if s.requests == 0 && b.sessions[key] == s {
			delete(b.sessions, key)
			s.close()
		}
	}
	return s, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if s.requests--; len(b.sessions) > maxIdleSessions {
			closeIfUnusedLocked()
		} else if s.requests == 0 {
			s.linger = time.AfterFunc(sessionLinger, func() {
				b.mu.Lock()
				defer b.mu.Unlock()
				closeIfUnusedLocked()
			})
		}
	}
}

// Listen implements sockets.Network.
func (*session) Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

// Dial implements sockets.Network. The broker learns the client's address.
func (s *session) Dial(ctx context.Context, address string) (net.Conn, error) {
	o := &s.brokers.o
	if o.Engine.Is(address) {
		return o.Engine.Dial(ctx, s.from)
	}
	conn, err := sockets.OrSystem(o.Network).Dial(ctx, address)
	if err != nil || s.from.Addr().IsLoopback() {
		return conn, err
	}
	return access.Declared(ctx, conn, s.from, o.Signer)
}

// call sends a request to the master of a broker group. It returns the response, if there is one, and an error unless
// its code is success.
func (s *session) call(ctx context.Context, timeout time.Duration, to *lookup.Broker, req *protocol.Command) (*protocol.Command, error) {
	if to.Address == "" {
		return nil, errAway(to)
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req.Coding = protocol.Binary
	resp, err := s.client.Call(limited, to.Address, req)
	if err == nil {
		return resp, resp.Err()
	}
	if ctx.Err() == nil && !errors.Is(err, remoting.ErrTooLarge) {
		s.brokers.avoid(to)
	}
	return nil, fmt.Errorf("cannot reach broker %s: %w", to.Name, err)
}

func errAway(b *lookup.Broker) error {
	return ingest.Unavailable(lookup.AwayError(b.Name))
}

func (b *Brokers) avoid(master *lookup.Broker) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.failed, func(_ string, at time.Time) bool { return time.Since(at) >= avoidFor })
	b.failed[master.Address] = time.Now()
}

// responsive reports whether a broker group has a master that has not failed lately.
func (b *Brokers) responsive(master *lookup.Broker) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return master.Address != "" && time.Since(b.failed[master.Address]) >= avoidFor
}

// isDenial reports whether a broker has rejected a reader or its group, so that another attempt is useless.
func isDenial(err error) bool {
	return errcode.Is(err, protocol.NoPermission, protocol.SubscriptionGroupNotExist)
}
