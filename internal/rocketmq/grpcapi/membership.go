package grpcapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/text/javahash"
	"github.com/sluicemq/sluice/protocol"
)

// maxClientTopics bounds the topics for which one client is registered.
const maxClientTopics = 4096

// membership is what a session tells brokers about its client. They use it to list clients and to ask producers about
// transactions. Messages flow without it.
type membership struct {
	stream atomic.Pointer[telemetryStream] // the newest; nil if there is none

	mu       sync.Mutex
	topics   map[string]bool        // that the client sends to
	consumer *protocol.ConsumerData // nil for a producer
	sent     time.Time              // of the last heartbeat
}

// isLapsing reports whether a registration needs a heartbeat soon. Brokers close the connection of one that has lapsed,
// and would take that for a break.
func (m *membership) isLapsing() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.sent.IsZero() && time.Since(m.sent) > time.Minute
}

// addTopics reports whether one of the topics is new.
func (m *membership) addTopics(topics ...string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.topics == nil {
		m.topics = map[string]bool{}
	}
	before := len(m.topics)
	for _, topic := range topics {
		if len(m.topics) < maxClientTopics {
			m.topics[topic] = true
		}
	}
	return len(m.topics) > before
}

func (m *membership) sendsTo(topic string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.topics[topic]
}

func (m *membership) setConsumer(consumer *protocol.ConsumerData) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.consumer = consumer
}

// noteReceive adds a subscription that no settings have named. After a restart of the server, the Python SDK sends
// them only minutes later.
func (m *membership) noteReceive(group string, subscription *protocol.SubscriptionData) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.consumer == nil {
		m.consumer = newConsumer(group)
	}
	known := m.consumer.SubscriptionDataSet
	if m.consumer.GroupName == group && len(known) < maxClientTopics &&
		!slices.ContainsFunc(known, func(s protocol.SubscriptionData) bool { return s.Topic == subscription.Topic }) {
		m.consumer.SubscriptionDataSet = append(known, *subscription)
	}
}

func newConsumer(group string) *protocol.ConsumerData {
	return &protocol.ConsumerData{
		GroupName: group, ConsumeType: protocol.ConsumePop, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromLastOffset,
	}
}

// heartbeat returns the remoting heartbeat of a client, and the topics whose brokers get it.
func (m *membership) heartbeat(clientID string) (beat *protocol.HeartbeatData, topics []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	beat, m.sent = &protocol.HeartbeatData{ClientID: clientID}, time.Now()
	if m.stream.Load() != nil { // else questions about transactions would use up their attempts
		topics = slices.Sorted(maps.Keys(m.topics))
	}
	for _, topic := range topics {
		beat.ProducerDataSet = append(beat.ProducerDataSet, protocol.ProducerData{GroupName: producerGroup(topic)})
	}
	if m.consumer != nil {
		beat.ConsumerDataSet = []protocol.ConsumerData{*m.consumer}
		for _, subscription := range m.consumer.SubscriptionDataSet {
			topics = append(topics, subscription.Topic)
		}
	}
	return beat, topics
}

// subscriptionOf translates a filter, which may be nil.
func subscriptionOf(topic string, filter *rmqv2.FilterExpression) protocol.SubscriptionData {
	data := protocol.SubscriptionData{Topic: topic, ExpressionType: protocol.ExpressionSQL92, SubString: filter.GetExpression(), SubVersion: time.Now().UnixMilli()}
	if filter.GetType() == rmqv2.FilterType_SQL {
		return data
	}
	if data.ExpressionType, data.SubString = protocol.ExpressionTag, cmp.Or(data.SubString, "*"); data.SubString != "*" {
		for tag := range strings.SplitSeq(data.SubString, "||") {
			if tag = strings.TrimSpace(tag); tag != "" {
				data.TagsSet, data.CodeSet = append(data.TagsSet, tag), append(data.CodeSet, javahash.Append(0, []byte(tag)))
			}
		}
	}
	return data
}

// register sends the client's heartbeat to the masters of its topics. It fails only if none has accepted it.
func (s *session) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*lookupTimeout)
	defer cancel()
	beat, topics := s.member.heartbeat(s.clientID)
	body, err := protocol.Marshal(beat)
	if err != nil {
		return err
	}
	var masters []string
	for _, topic := range topics {
		r, err := s.route(ctx, topic)
		if err != nil {
			continue // the client hears of it when it uses the topic
		}
		masters = append(masters, s.masters(r)...)
	}
	slices.Sort(masters)
	masters = slices.Compact(masters)
	errs := make([]error, len(masters))
	var sending sync.WaitGroup
	for i, address := range masters {
		sending.Go(func() { errs[i] = s.registerAt(ctx, address, body, beat.ConsumerDataSet == nil) })
	}
	sending.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(errs...)
}

// registerAt sends a heartbeat to one broker. A producer uses the shared session's connection, unless the broker
// takes no more registrations on that.
func (s *session) registerAt(ctx context.Context, address string, body []byte, producer bool) error {
	req := protocol.NewRequest(protocol.Heartbeat, nil, body)
	req.Language = s.language
	req.AddField("clientID", s.clientID)
	if producer {
		if err := s.relay(ctx, address, req.Clone()); !errcode.Is(err, protocol.SystemError) {
			return err
		}
	}
	_, err := s.call(ctx, address, req)
	return err
}

// relay sends a request about the producer's registration over the shared session's connection. A broker that
// ignores the address takes all producers of that connection for one, which is enough for transactions.
func (s *session) relay(ctx context.Context, address string, req *protocol.Command) error {
	req.AddField(protocol.FieldClientAddress, s.from.String())
	_, err := s.shared.call(ctx, address, req)
	return err
}

// unregister removes the producer of a session that has ended from its brokers. If that fails, its registrations expire.
func (s *session) unregister(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for topic := range s.member.topics {
		r, err := s.route(ctx, topic)
		if err != nil || ctx.Err() != nil {
			continue
		}
		h := &protocol.UnregisterClientRequest{ClientID: s.clientID, ProducerGroup: producerGroup(topic)}
		for _, address := range s.masters(r) {
			_ = s.relay(ctx, address, protocol.NewRequest(protocol.UnregisterClient, h, nil))
		}
	}
}

// addTransactionTopic registers the client as a producer of a topic that its settings did not name.
func (s *session) addTransactionTopic(ctx context.Context, topic string) {
	if s.member.addTopics(topic) {
		_ = s.register(ctx) // the next heartbeat repeats it
	}
}

func (c *call) heartbeat(req *rmqv2.HeartbeatRequest) (*rmqv2.HeartbeatResponse, error) {
	if group := req.GetGroup().GetName(); group != "" {
		if err := checkGroup(group); err != nil {
			return nil, err
		}
		c.session.noteAlive(group)
	}
	err := c.session.checkAtEngine(c.ctx, nil)
	if err == nil {
		err = c.session.register(c.ctx)
	}
	return &rmqv2.HeartbeatResponse{Status: statusOf(err)}, nil
}

// terminate ends the client's session once its other calls have ended. Its long polls end at once.
func (c *call) terminate(*rmqv2.NotifyClientTerminationRequest) (*rmqv2.NotifyClientTerminationResponse, error) {
	c.sessions.remove(c.session)
	c.session.subscribed.noteClosing()
	c.session.terminate()
	return &rmqv2.NotifyClientTerminationResponse{Status: statusOK}, nil
}
