package grpcapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// lookupTimeout bounds a lookup that has an alternative: another server, or an older result. SDKs wait 3 s for a call.
	lookupTimeout = time.Second
	// maxRouteQueues bounds the queues of one broker that a route lists.
	maxRouteQueues = 1024
)

// A route says where a topic's queues are. It never changes.
type route struct {
	*lookup.Route
	queues lookup.Queues     // the writable ones, in the same order at every endpoint
	kind   rmqv2.MessageType // that the topic is limited to; unspecified if it takes all
	// pending says that the topic does not exist yet. Its first message creates it on the one broker.
	pending bool
}

func newRoute(found *lookup.Route) *route {
	for _, b := range found.Brokers {
		b.Read, b.Write = min(b.Read, maxRouteQueues), min(b.Write, maxRouteQueues)
	}
	return &route{Route: found, queues: found.Writable()}
}

// pendingRoute returns the route that a topic will have once a message has created it from the template.
// All endpoints select the same broker.
func pendingRoute(topic string, template *lookup.Route) *route {
	brokers := slices.DeleteFunc(template.Brokers, func(b *lookup.Broker) bool { return b.Write == 0 || b.Address == "" })
	if len(brokers) == 0 {
		return nil
	}
	selected := brokers[message.QueueOf([]byte(topic), len(brokers))]
	r := newRoute(&lookup.Route{Topic: topic, Brokers: []*lookup.Broker{selected}, Data: template.Data})
	r.pending = true
	return r
}

// master returns a broker of the route that can be asked now.
func (r *route) master(name string) (*lookup.Broker, error) {
	if b := r.Broker(name); b.Address != "" {
		return b, nil
	}
	return nil, errNoMaster(name, r.Topic)
}

func errNoMaster(broker, topic string) error {
	return failf(rmqv2.Code_HA_NOT_AVAILABLE, "the topic %s is not fully available: %v", topic, lookup.AwayError(broker))
}

// route returns the route of a topic.
func (s *session) route(ctx context.Context, topic string) (*route, error) {
	if err := message.ValidateTopic(topic); err != nil {
		return nil, failf(rmqv2.Code_ILLEGAL_TOPIC, "%v", err)
	}
	return s.routes.get(ctx, s, topic, s.shared.loadRoute)
}

// recheckPending makes the next use of a topic look up whether it exists by now. Consumers do without it, because a
// sidecar asks its upstreams each time.
func (s *session) recheckPending(topic string) {
	s.routes.invalidateIf(topic, func(r *route) bool { return r.pending })
}

func (s *session) loadRoute(ctx context.Context, topic string) (*route, error) {
	// This node decides who may use its endpoint, even if the other servers would let everybody in.
	if err := s.checkAtEngine(ctx, nil); err != nil {
		return nil, err
	}
	found, err := s.lookUpRoute(ctx, topic)
	if errcode.Is(err, protocol.TopicNotExist) && !message.IsSystemTopic(topic) {
		if template, err := s.lookUpRoute(ctx, message.TopicAutoCreate); err == nil {
			if r := pendingRoute(topic, template); r != nil {
				return r, nil
			}
		}
	}
	if err != nil {
		return nil, err
	}
	r := newRoute(found)
	if last := s.routes.last(topic); last != nil {
		r.kind = last.kind
	}
	r.kind = s.lookUpType(ctx, r)
	return r, nil
}

// checkAtEngine returns why the engine rejects the session's credentials, or a subscription if that is not nil.
func (s *session) checkAtEngine(ctx context.Context, subscription *protocol.SubscriptionData) error {
	body, err := protocol.Marshal(&protocol.CheckClientRequest{ClientID: s.clientID, SubscriptionData: subscription})
	if err != nil {
		return err
	}
	_, err = s.shared.request(ctx, engineAddress, protocol.CheckClientConfig, nil, body)
	return err
}

// newNameServers returns the servers that have the routes. A sidecar is its own, because it may have to create the topic.
func newNameServers(o *Options) *lookup.Servers {
	names := &lookup.Servers{Addrs: o.NameServers, Timeout: lookupTimeout, LastTimeout: requestTimeout, Grace: lookupTimeout / 5}
	if o.Sidecar {
		names.Addrs = []string{engineAddress}
	}
	return names
}

func (s *session) lookUpRoute(ctx context.Context, topic string) (*lookup.Route, error) {
	if len(s.names.Addrs) == 0 {
		return s.engineRoute(ctx, topic)
	}
	found, _, err := s.names.Route(ctx, topic, func(ctx context.Context, address string) (*protocol.Command, error) {
		h := &protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true, WithAbsent: true}
		return s.request(ctx, address, protocol.GetRouteInfoByTopic, h, nil)
	})
	return found, err
}

// engineRoute returns the route of a broker that has no name server.
func (s *session) engineRoute(ctx context.Context, topic string) (*lookup.Route, error) {
	c, err := requestJSON[protocol.TopicConfig](ctx, s, engineAddress, protocol.GetTopicConfig, &protocol.TopicRequest{Topic: topic})
	if err != nil {
		return nil, err
	}
	return lookup.NewRoute(topic, &protocol.TopicRouteData{
		BrokerDatas: []protocol.BrokerData{{BrokerName: s.o.Broker, BrokerAddrs: map[int64]string{0: engineAddress}}},
		QueueDatas:  []protocol.QueueData{{BrokerName: s.o.Broker, Perm: c.Perm, ReadQueueNums: c.ReadQueueNums, WriteQueueNums: c.WriteQueueNums}},
	}), nil
}

// masters returns the addresses of a route's masters, this node's first.
func (s *session) masters(r *route) (addresses []string) {
	for _, b := range r.Brokers {
		if b.Address != "" && s.o.Engine.Is(b.Address) {
			addresses = slices.Insert(addresses, 0, b.Address)
		} else if b.Address != "" {
			addresses = append(addresses, b.Address)
		}
	}
	return addresses
}

// lookUpType returns the message type of a topic at one of its brokers, or r.kind if that cannot be asked.
func (s *session) lookUpType(ctx context.Context, r *route) rmqv2.MessageType {
	masters := s.masters(r)
	if len(masters) == 0 {
		return r.kind
	}
	if !s.o.Engine.Is(masters[0]) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
	}
	config, err := requestJSON[protocol.TopicConfig](ctx, s, masters[0], protocol.GetTopicConfig, &protocol.TopicRequest{Topic: r.Topic})
	if err != nil {
		return r.kind
	}
	return rmqv2.MessageType(rmqv2.MessageType_value[config.Attributes["message.type"]])
}

// requestAt sends a request to the master of one of a topic's brokers.
func (s *session) requestAt(ctx context.Context, topic, broker string, code protocol.RequestCode, h protocol.Header, fields ...protocol.Field) (resp *protocol.Command, err error) {
	err = s.withRoute(ctx, topic, func(r *route) error {
		b, err := r.master(broker)
		if err == nil {
			resp, err = s.request(ctx, b.Address, code, h, nil, fields...)
		}
		return err
	})
	return resp, err
}

// withRoute calls attempt with a topic's route. As long as no master has received the request, as during a fail-over,
// it tries again with a new route, for most of the time that the client waits.
func (s *session) withRoute(ctx context.Context, topic string, attempt func(*route) error) error {
	const reserve, longest = 500 * time.Millisecond, 10 * time.Second
	began := time.Now()
	backoff := wake.Backoff{Min: 20 * time.Millisecond, Max: 250 * time.Millisecond}
	for pause := time.Duration(0); ; pause = backoff.Next() {
		r, err := s.route(ctx, topic)
		if err == nil {
			if err = attempt(r); mayHaveMoved(err) {
				s.routes.invalidate(topic)
			}
		}
		deadline, limited := ctx.Deadline()
		if !notReceived(err) || limited && time.Until(deadline) < pause+reserve || time.Since(began) > longest || !wake.Sleep(ctx, pause) {
			return err
		}
	}
}

// notReceived reports whether a request has certainly not been executed, and another master may take it.
func notReceived(err error) bool {
	f, failed := errors.AsType[*failure](err)
	return failed && f.code == rmqv2.Code_HA_NOT_AVAILABLE || errcode.Is(err, protocol.GoAway, protocol.NotLeaderForQueue) ||
		errors.Is(err, remoting.ErrNotSent) && !errors.Is(err, remoting.ErrTooLarge)
}

// mayHaveMoved reports whether an outdated route can be the cause of an error.
func mayHaveMoved(err error) bool {
	return notReceived(err) || errors.Is(err, remoting.ErrUnknown) ||
		errcode.Is(err, protocol.SystemError, protocol.ServiceNotAvailable, protocol.SlaveNotAvailable, protocol.TopicNotExist)
}
