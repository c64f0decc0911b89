package grpcapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// engineAddress is the address of Options.Engine in a session's remoting client.
const engineAddress = "this node"

// requestTimeout bounds a request for which its client has set no deadline.
const requestTimeout = 10 * time.Second

// A session is the remoting client that acts for one gRPC client.
//
// Clients that access rules cannot tell apart also have a shared session, which has no client id. It looks up their
// routes and groups, and registers their producers. It carries no messages, so a slow or throttled client does not hold it up.
type session struct {
	identity
	o        *Options
	from     netip.AddrPort
	near     bool // the client is on this host
	language protocol.Language
	table    *sessionTable
	shared   *session // itself in a shared session
	conns    serverConns
	use      sessionUse

	ctx   context.Context // ends when the session does; it has no calls then
	end   context.CancelFunc
	tasks sync.WaitGroup // started by calls

	terminated context.Context // ends when the client says that it is closing
	terminate  context.CancelFunc

	routes cache[string, *route]
	groups cache[groupKey, *protocol.SubscriptionGroupConfig]
	names  *lookup.Servers // only in a shared session
	sends  atomic.Uint32   // selects the next queue
	failed sync.Map        // broker name → time.Time until which sends avoid it

	member     membership
	subscribed subscriptions
	breaks     breaks
}

// newSession returns the session of a client, or a shared session if shared is nil.
func newSession(c *call, client identity, shared *session) *session {
	s := &session{
		identity: client, o: &c.o, from: c.conn.remote, near: otherhosts.IsNear(c.conn.remote.Addr(), c.conn.local.Addr()), language: c.language(),
		table: &c.sessions,
	}
	if shared == nil {
		shared = s
		s.names = newNameServers(s.o)
		s.routes.cacheTable, s.groups.cacheTable = new(cacheTable[string, *route]), new(cacheTable[groupKey, *protocol.SubscriptionGroupConfig])
	}
	s.shared, s.routes, s.groups = shared, shared.routes, shared.groups
	// A client that starts after a change expects to see it. A consumer keeps its group's first settings, so they must be current.
	s.routes.since, s.groups.since = time.Now().Add(-time.Second), time.Now()
	s.conns = serverConns{newClient: s.newClient, byAddress: map[string]*serverConn{}}
	s.ctx, s.end = context.WithCancel(context.Background())
	s.terminated, s.terminate = context.WithCancel(s.ctx)
	s.sends.Store(uint32(s.from.Port()))
	return s
}

func (s *session) newClient() *remoting.Client {
	const unsupported = "a gRPC client does not support this request"
	return remoting.NewClient(remoting.ClientOptions{
		Network: sessionNetwork{s}, SmallBuffers: true, Logger: s.o.Logger,
		Signer: signature.NewSigner(signature.Credentials{AccessKey: s.user, SecretKey: cmp.Or(s.password, rand.Text())}),
		Table: remoting.Table{
			protocol.CheckTransactionState:       {Handler: s.checkTransaction},
			protocol.GetConsumerRunningInfo:      {Refusal: unsupported},
			protocol.ConsumeMessageDirectly:      {Refusal: unsupported},
			protocol.GetConsumerStatusFromClient: {Refusal: unsupported},
		},
	})
}

// close cleans up after the session has ended. Closing its connections removes a consumer from its group.
func (s *session) close(stopping context.Context) {
	s.tasks.Wait()
	s.endLeases(stopping)
	s.conns.close()
	s.unregister(stopping)
}

// request sends a request to a server, and returns the response if its code is success.
func (s *session) request(ctx context.Context, address string, code protocol.RequestCode, h protocol.Header, body []byte, fields ...protocol.Field) (*protocol.Command, error) {
	req := protocol.NewRequest(code, h, body)
	req.Fields = append(req.Fields, fields...)
	return s.call(ctx, address, req)
}

func (s *session) call(ctx context.Context, address string, req *protocol.Command) (*protocol.Command, error) {
	req.Coding = protocol.Binary
	if address != engineAddress && s.o.Engine.Is(address) {
		address = engineAddress
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}
	resp, err := s.conns.call(ctx, address, req)
	if err == nil {
		err = resp.Err()
	}
	return resp, err
}

// requestJSON is request for a response with a JSON body.
func requestJSON[Body any](ctx context.Context, s *session, address string, code protocol.RequestCode, h protocol.Header) (*Body, error) {
	resp, err := s.request(ctx, address, code, h, nil)
	if err != nil {
		return nil, err
	}
	body := new(Body)
	return body, protocol.Unmarshal(resp.Body, body)
}

// sessionNetwork dials servers so that they know the client's address.
// Behind a proxy that is the proxy's address, so access rules cannot tell its clients apart by address.
type sessionNetwork struct{ *session }

func (sessionNetwork) Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func (n sessionNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	if address == engineAddress {
		return n.o.Engine.Dial(ctx, n.from)
	}
	conn, err := sockets.OrSystem(n.o.Network).Dial(ctx, address)
	if err != nil || n.near {
		return conn, err
	}
	return access.Declared(ctx, conn, n.from, n.o.Signer)
}
