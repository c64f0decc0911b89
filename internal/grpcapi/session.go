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
	"github.com/sluicemq/sluice/internal/lookup"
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
type session struct {
	identity
	o        *Options
	from     netip.AddrPort
	near     bool // the client is on this host
	language protocol.Language
	client   *remoting.Client
	use      sessionUse

	ctx   context.Context // ends when the session does; it has no calls then
	end   context.CancelFunc
	tasks sync.WaitGroup // started by calls

	terminated context.Context // ends when the client says that it is closing
	terminate  context.CancelFunc

	routes cache[string, *route]
	groups cache[groupKey, *protocol.SubscriptionGroupConfig]
	names  *lookup.Servers
	sends  atomic.Uint32 // selects the next queue
	failed sync.Map      // broker name → time.Time until which sends avoid it

	member     membership
	subscribed subscriptions
}

func newSession(c *call, client identity) *session {
	s := &session{
		identity: client, o: &c.o, from: c.conn.remote, near: access.IsNear(client.host, c.conn.local.Addr()), language: c.language(),
	}
	s.ctx, s.end = context.WithCancel(context.Background())
	s.terminated, s.terminate = context.WithCancel(s.ctx)
	s.names = newNameServers(s.o)
	s.sends.Store(uint32(s.from.Port()))
	const unsupported = "a gRPC client does not support this request"
	s.client = remoting.NewClient(remoting.ClientOptions{
		Network: sessionNetwork{s}, SmallBuffers: true, Logger: c.o.Logger,
		Signer: signature.NewSigner(signature.Credentials{AccessKey: client.user, SecretKey: cmp.Or(client.password, rand.Text())}),
		Table: remoting.Table{
			protocol.CheckTransactionState:       {Handler: s.checkTransaction},
			protocol.GetConsumerRunningInfo:      {Refusal: unsupported},
			protocol.ConsumeMessageDirectly:      {Refusal: unsupported},
			protocol.GetConsumerStatusFromClient: {Refusal: unsupported},
		},
	})
	return s
}

// run serves the session's connections until it ends. Closing them removes the client from its groups.
func (s *session) run(stopping context.Context) {
	connected, disconnect := context.WithCancel(context.Background())
	go func() {
		defer disconnect()
		<-s.ctx.Done()
		s.tasks.Wait()
		s.endLeases(stopping)
		s.tasks.Wait() // for the routes that this has looked up
	}()
	_ = s.client.Run(connected) // it fails only for wrong options
}

// request sends a request to a server, and returns the response if its code is success.
func (s *session) request(ctx context.Context, address string, code protocol.RequestCode, h protocol.Header, body []byte, fields ...protocol.Field) (*protocol.Command, error) {
	req := protocol.NewRequest(code, h, body)
	req.Fields = append(req.Fields, fields...)
	req.Coding = protocol.Binary
	if code == protocol.Heartbeat {
		req.Language = s.language
	}
	if address != engineAddress && s.o.Engine.Is(address) {
		address = engineAddress
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}
	resp, err := s.client.Call(ctx, address, req)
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
	deadline, _ := ctx.Deadline()
	_ = conn.SetWriteDeadline(deadline) // the write reports a closed connection
	if _, err := conn.Write(access.DeclareClient(n.from, n.o.Signer)); err != nil {
		_ = conn.Close()
		return nil, err
	}
	_ = conn.SetWriteDeadline(time.Time{})
	return conn, nil
}
