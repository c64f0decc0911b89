package grpcapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/errcode"
	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/javahash"
	"github.com/sluicemq/sluice/internal/wake"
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
	topic   string
	brokers []*brokerRoute    // by name
	queues  []queue           // the writable ones, in the same order at every endpoint
	kind    rmqv2.MessageType // that the topic is limited to; unspecified if it takes all
	// pending says that the topic does not exist yet. Its first message creates it on the one broker.
	pending bool
}

type brokerRoute struct {
	name        string
	address     string // of the master; "" while there is none
	read, write int32  // queues; 0 without the permission
}

type queue struct {
	broker *brokerRoute
	id     int32
}

func newRoute(topic string, data *protocol.TopicRouteData) *route {
	r := &route{topic: topic}
	for _, q := range data.QueueDatas {
		b := &brokerRoute{name: q.BrokerName}
		if q.Perm&protocol.PermRead != 0 {
			b.read = min(q.ReadQueueNums, maxRouteQueues)
		}
		if q.Perm&protocol.PermWrite != 0 {
			b.write = min(q.WriteQueueNums, maxRouteQueues)
		}
		if i := slices.IndexFunc(data.BrokerDatas, func(d protocol.BrokerData) bool { return d.BrokerName == b.name }); i >= 0 {
			b.address = data.BrokerDatas[i].BrokerAddrs[0]
		}
		r.brokers = append(r.brokers, b)
	}
	slices.SortFunc(r.brokers, func(a, b *brokerRoute) int { return cmp.Compare(a.name, b.name) })
	if len(data.TopicQueueMappingByBroker) > 0 {
		r.addLogicalQueues(data.TopicQueueMappingByBroker)
	} else {
		r.addQueues()
	}
	return r
}

func (r *route) addQueues() {
	for _, b := range r.brokers {
		for id := range b.write {
			r.queues = append(r.queues, queue{b, id})
		}
	}
}

// addLogicalQueues adds the queues of a static topic. Each is led by the broker that claims it in the highest epoch.
// One that nobody claims keeps its place, so that message groups do not move to other queues.
func (r *route) addLogicalQueues(mappings map[string]protocol.TopicQueueMappingInfo) {
	var total int32
	for _, m := range mappings {
		total = max(total, min(m.TotalQueues, maxRouteQueues*int32(len(mappings))))
	}
	for id := range total {
		leader, epoch := &brokerRoute{name: "that leads the queue"}, int64(-1)
		for _, b := range r.brokers {
			m := mappings[b.name]
			if _, claims := m.CurrIDMap[id]; claims && m.Epoch > epoch && b.write > 0 {
				leader, epoch = b, m.Epoch
			}
		}
		r.queues = append(r.queues, queue{leader, id})
	}
}

// pendingRoute returns the route that a topic will have once a message has created it from the template.
// All endpoints select the same broker.
func pendingRoute(topic string, template *protocol.TopicRouteData) *route {
	r := newRoute(topic, template)
	r.brokers = slices.DeleteFunc(r.brokers, func(b *brokerRoute) bool { return b.write <= 0 || b.address == "" })
	if len(r.brokers) == 0 {
		return nil
	}
	r.brokers, r.queues, r.pending = []*brokerRoute{r.brokers[slotOf(topic, len(r.brokers))]}, nil, true
	r.addQueues()
	return r
}

// slotOf maps a key to one of count slots, as the hash selector of Apache's remoting client does.
func slotOf(key string, count int) int {
	slot := int(javahash.Append(0, []byte(key))) % count
	return max(slot, -slot)
}

// master returns a broker of the route that can be asked now.
func (r *route) master(name string) (*brokerRoute, error) {
	for _, b := range r.brokers {
		if b.name == name && b.address != "" {
			return b, nil
		}
	}
	return nil, errNoMaster(name, r.topic)
}

// readable returns the broker of a name if it has readable queues, else another one that has, or nil.
// turn selects among the others.
func (r *route) readable(name string, turn uint32) *brokerRoute {
	var others []*brokerRoute
	for _, b := range r.brokers {
		if b.read > 0 && b.name == name {
			return b
		} else if b.read > 0 {
			others = append(others, b)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return others[turn%uint32(len(others))]
}

func errNoMaster(broker, topic string) error {
	return failf(rmqv2.Code_HA_NOT_AVAILABLE, "the broker %.127s has no master that serves the topic %s", broker, topic)
}

// route returns the route of a topic.
func (s *session) route(ctx context.Context, topic string) (*route, error) {
	if err := message.ValidateTopic(topic); err != nil {
		return nil, failf(rmqv2.Code_ILLEGAL_TOPIC, "%v", err)
	}
	return s.routes.get(ctx, s, topic, s.loadRoute)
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
	data, err := s.lookUpRoute(ctx, topic)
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
	r := newRoute(topic, data)
	r.kind = s.lookUpType(ctx, r)
	return r, nil
}

// checkAtEngine returns why the engine rejects the session's credentials, or a subscription if that is not nil.
func (s *session) checkAtEngine(ctx context.Context, subscription *protocol.SubscriptionData) error {
	body, err := protocol.Marshal(&protocol.CheckClientRequest{ClientID: s.clientID, SubscriptionData: subscription})
	if err != nil {
		return err
	}
	_, err = s.request(ctx, engineAddress, protocol.CheckClientConfig, nil, body)
	return err
}

func (s *session) lookUpRoute(ctx context.Context, topic string) (data *protocol.TopicRouteData, err error) {
	h := &protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true}
	switch {
	case s.o.Sidecar: // it may have to create the topic
		return requestJSON[protocol.TopicRouteData](ctx, s, engineAddress, protocol.GetRouteInfoByTopic, h)
	case len(s.o.NameServers) == 0:
		return s.engineRoute(ctx, topic)
	}
	first := int(s.nameServer.Load())
	for i := range s.o.NameServers {
		index := (first + i) % len(s.o.NameServers)
		timeout := lookupTimeout
		if i == len(s.o.NameServers)-1 {
			timeout = requestTimeout
		}
		attempt, cancel := context.WithTimeout(ctx, timeout)
		found, failed := requestJSON[protocol.TopicRouteData](attempt, s, s.o.NameServers[index], protocol.GetRouteInfoByTopic, h)
		cancel()
		if failed == nil {
			s.nameServer.Store(int32(index))
			return found, nil
		}
		if err == nil || errors.As(err, new(*remoting.CallError)) { // a response says more
			err = failed
		}
	}
	return nil, err
}

// engineRoute returns the route of a broker that has no name server.
func (s *session) engineRoute(ctx context.Context, topic string) (*protocol.TopicRouteData, error) {
	c, err := requestJSON[protocol.TopicConfig](ctx, s, engineAddress, protocol.GetTopicConfig, &protocol.TopicRequest{Topic: topic})
	if err != nil {
		return nil, err
	}
	return &protocol.TopicRouteData{
		BrokerDatas: []protocol.BrokerData{{BrokerName: s.o.Broker, BrokerAddrs: map[int64]string{0: engineAddress}}},
		QueueDatas:  []protocol.QueueData{{BrokerName: s.o.Broker, Perm: c.Perm, ReadQueueNums: c.ReadQueueNums, WriteQueueNums: c.WriteQueueNums}},
	}, nil
}

// masters returns the addresses of a route's masters, this node's first.
func (s *session) masters(r *route) (addresses []string) {
	for _, b := range r.brokers {
		if b.address != "" && s.o.Engine.Is(b.address) {
			addresses = slices.Insert(addresses, 0, b.address)
		} else if b.address != "" {
			addresses = append(addresses, b.address)
		}
	}
	return addresses
}

// lookUpType returns the message type of a topic at one of its brokers. A topic takes all types while that does not tell.
func (s *session) lookUpType(ctx context.Context, r *route) rmqv2.MessageType {
	masters := s.masters(r)
	if len(masters) == 0 {
		return rmqv2.MessageType_MESSAGE_TYPE_UNSPECIFIED
	}
	if !s.o.Engine.Is(masters[0]) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
	}
	config, err := requestJSON[protocol.TopicConfig](ctx, s, masters[0], protocol.GetTopicConfig, &protocol.TopicRequest{Topic: r.topic})
	if err != nil {
		return rmqv2.MessageType_MESSAGE_TYPE_UNSPECIFIED
	}
	return rmqv2.MessageType(rmqv2.MessageType_value[config.Attributes["message.type"]])
}

// requestAt sends a request to the master of one of a topic's brokers.
func (s *session) requestAt(ctx context.Context, topic, broker string, code protocol.RequestCode, h protocol.Header) (resp *protocol.Command, err error) {
	err = s.withRoute(ctx, topic, func(r *route) error {
		b, err := r.master(broker)
		if err == nil {
			resp, err = s.request(ctx, b.address, code, h, nil)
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
