package session

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// CallTimeout bounds a request that waits neither for a disk nor for messages.
	CallTimeout = 3 * time.Second

	announceInterval = 5 * time.Second
)

// A Session is the remoting client that acts for an HTTP client. It is safe for concurrent use.
type Session struct {
	*Pool
	Close  func()
	ctx    context.Context // ends with Close
	client *remoting.Client

	requests int         // that share it now; guarded by Pool.mu
	linger   *time.Timer // likewise
}

// Go runs a task in the background, unless the session is closed. Its context ends with the session.
func (s *Session) Go(task func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.goLocked(task)
}

func (s *Session) goLocked(task func(context.Context)) {
	if s.ctx.Err() == nil {
		s.running.Go(func() { task(s.ctx) })
	}
}

// Call sends a request to the master of a broker group. It returns the response, if there is one, and an error unless
// its code is success.
func (s *Session) Call(ctx context.Context, timeout time.Duration, to *lookup.Broker, req *protocol.Command) (*protocol.Command, error) {
	if to.Address == "" {
		return nil, ErrAway(to)
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req.Coding = protocol.Binary
	resp, err := s.client.Call(limited, to.Address, req)
	if err == nil {
		return resp, resp.Err()
	}
	if ctx.Err() == nil && !errors.Is(err, remoting.ErrTooLarge) {
		s.Avoid(to)
	}
	return nil, fmt.Errorf("cannot reach broker %s: %w", to.Name, err)
}

// CallNamed is Call for the broker group of a name among those of a topic.
func (s *Session) CallNamed(ctx context.Context, topic, broker string, req *protocol.Command) (*protocol.Command, error) {
	route, err := s.Route(ctx, topic, RouteAge)
	if err != nil {
		return nil, err
	}
	if len(route.Brokers) == 0 {
		return nil, ErrNoTopic(topic)
	}
	return s.Call(ctx, CallTimeout, route.Broker(broker), req)
}

// A Member is a client as the consumer of a topic.
type Member struct {
	Topic, Group string
	Streams      bool // it reads an event stream, and leaves with that; otherwise it pops
}

// announce tells the masters of a member's topic about it, again and again, until ctx ends or it is denied.
// Older brokers reject the request, and list no member.
func (s *Session) announce(ctx context.Context, c ingest.Client, m Member) {
	consumer := protocol.ConsumerData{
		GroupName: m.Group, ConsumeType: protocol.ConsumePop, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromFirstOffset,
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: m.Topic, ExpressionType: protocol.ExpressionTag, SubString: "*"}},
	}
	if m.Streams {
		consumer.ConsumeType = protocol.ConsumeActively
	}
	body, _ := protocol.Marshal(&protocol.HeartbeatData{ClientID: nameOf(c), ConsumerDataSet: []protocol.ConsumerData{consumer}}) // it has only strings and numbers
	for alive := true; alive; alive = wake.Sleep(ctx, announceInterval) {
		route, err := s.Route(ctx, m.Topic, RouteAge)
		if err != nil {
			continue
		}
		for _, master := range s.PreferResponsive(route.Brokers) {
			_, err := s.Call(ctx, CallTimeout, master, protocol.NewRequest(protocol.AnnounceReader, nil, body))
			if IsDenial(err) { // repeats would count as failed logins
				return
			}
		}
	}
}

// nameOf returns the client id under which brokers list a member.
func nameOf(c ingest.Client) string {
	host := "local"
	if c.Addr.IsValid() {
		host = c.Addr.Addr().String()
	}
	if c.User == "" {
		return host
	}
	return fmt.Sprintf("%.128s@%s", c.User, host)
}

// NetworkOf returns the network that dials with Options.Dial for a client.
func (p *Pool) NetworkOf(client netip.AddrPort) sockets.Network { return network{p, client} }

type network struct {
	pool   *Pool
	client netip.AddrPort
}

func (network) Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func (n network) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.pool.Dial(ctx, n.client, address)
}

// ErrAway returns the error for a broker group that has no master.
func ErrAway(b *lookup.Broker) error { return ingest.Unavailable(lookup.AwayError(b.Name)) }

// ErrNoTopic returns the error for a route without brokers.
func ErrNoTopic(topic string) error {
	return protocol.Errorf(protocol.TopicNotExist, "topic %s does not exist", topic)
}

// IsDenial reports whether a broker has rejected a reader or its group, so that another attempt is useless.
func IsDenial(err error) bool {
	return errcode.Is(err, protocol.NoPermission, protocol.SubscriptionGroupNotExist)
}

// IsPermanent reports whether an error is a denial or blames the request itself, so that no other broker can make up for it.
func IsPermanent(err error) bool {
	return IsDenial(err) || errcode.Is(err, protocol.InvalidParameter)
}
