package broker

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// membership answers clients about themselves: heartbeats (34), leaving (35), who is
// in a group (38) and whether a subscription can be served (46); and operators about
// clients: 203, 204 and 328.
type membership struct {
	clients *clients.Table
	groups  *groups.Table
	topics  *topics.Table
	seed    maphash.Seed // of sums of heartbeats
	filters *filter.Filters
	missed  *missed.Table
	pops    *pop.Service // nil in a standby
}

// heartbeat answers 34. Groups that are unknown and may not be created are
// passed over, as Apache's broker does; each other group gets its retry topic,
// which every Java consumer subscribes to.
func (m *membership) heartbeat(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	client, relayed := m.registrant(c, req)
	sum := maphash.Bytes(m.seed, req.Body)
	if groups, subChange, ok := m.clients.Repeat(client, sum); ok && m.haveTables(groups) {
		return heartbeatAnswer(subChange), nil
	}
	var beat protocol.HeartbeatData
	if err := protocol.UnmarshalRequest(req.Body, &beat); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "heartbeat: %v", err)
	}
	if err := confineHeartbeat(c, &beat); err != nil {
		return nil, err
	}
	if relayed && (len(beat.ConsumerDataSet) > 0 || m.clients.Stats().Producers >= maxRelayed) {
		return nil, protocol.Errorf(protocol.SystemError, "only producers may share a connection, up to %d registrations", maxRelayed)
	}
	if err := m.clients.Check(client, &beat); err != nil {
		return nil, err
	}
	// An illegal name fails the heartbeat, which then creates nothing. The client's other groups stay members.
	illegal := checkGroupNames(&beat)
	refused := illegal // or why a group could not be made; the others are served first
	known := beat.ConsumerDataSet[:0]
	for _, consumer := range beat.ConsumerDataSet {
		if illegal != nil {
			if _, ok := m.groups.Get(consumer.GroupName); ok {
				known = append(known, consumer)
			}
			sum = 0
			continue
		}
		group, err := m.groups.Ensure(consumer.GroupName)
		if err != nil {
			if protocol.AsError(err).Code != protocol.SubscriptionGroupNotExist {
				refused = err
			}
			sum = 0 // it may be there next time
			continue
		}
		if !beat.WithoutSub && !message.IsLightQueue(consumer.GroupName) {
			if err := m.topics.EnsureSoon(retryTopic(group.Name, group.RetryQueueNums, consumer.UnitMode)); err != nil {
				return nil, err
			}
		}
		known = append(known, consumer)
	}
	beat.ConsumerDataSet = known
	from := clients.Client{Language: req.Language, Version: req.Version, User: access.UserOf(c, req)}
	subChange, err := m.clients.Heartbeat(client, from, &beat, sum)
	if err == nil {
		m.subscribe(known)
		m.tellPops(known)
	}
	if err = errors.Join(err, refused); err != nil {
		return nil, err
	}
	return heartbeatAnswer(subChange), nil
}

// tellPops passes the subscriptions of a heartbeat to the pop service.
func (m *membership) tellPops(consumers []protocol.ConsumerData) {
	if m.pops == nil {
		return
	}
	for _, c := range consumers {
		for _, s := range c.SubscriptionDataSet {
			m.pops.NoteSubscription(s.Topic, c.GroupName)
		}
	}
}

func checkGroupNames(beat *protocol.HeartbeatData) (err error) {
	for i := range beat.ConsumerDataSet {
		err = cmp.Or(err, message.ValidateGroup(beat.ConsumerDataSet[i].GroupName))
	}
	for _, producer := range beat.ProducerDataSet {
		err = cmp.Or(err, message.ValidateGroup(producer.GroupName))
	}
	if err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	return nil
}

func heartbeatAnswer(subChange bool) *protocol.Command {
	return protocol.NewResponse(protocol.Success, "", &protocol.HeartbeatResponse{SupportHeartbeatV2: true, SubChange: subChange}, nil)
}

// haveTables says whether nobody has deleted the groups or their retry topics.
func (m *membership) haveTables(groups []string) bool {
	for _, name := range groups {
		_, group := m.groups.Get(name)
		_, retry := m.topics.Get(message.RetryTopic(name))
		if !group || !retry && !message.IsLightQueue(name) {
			return false
		}
	}
	return true
}

// announceReader handles protocol.AnnounceReader, whose body is a heartbeat with one group and one topic. It creates nothing.
func (m *membership) announceReader(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	const maxBody = 2 << 10
	var beat protocol.HeartbeatData
	if len(req.Body) > maxBody || protocol.UnmarshalRequest(req.Body, &beat) != nil || len(beat.ConsumerDataSet) != 1 {
		return nil, protocol.Errorf(protocol.InvalidParameter, "want a heartbeat with one consumer group, of at most %d bytes", maxBody)
	}
	if err := checkGroupNames(&beat); err != nil {
		return nil, err
	}
	m.clients.AddReader(c, beat.ClientID, beat.ConsumerDataSet[0])
	return handler.Success(), nil
}

// unregister answers 35.
func (m *membership) unregister(_ context.Context, c *remoting.Conn, req *protocol.Command, h *protocol.UnregisterClientRequest) (*protocol.Command, error) {
	client, _ := m.registrant(c, req)
	m.clients.Unregister(client, h.ProducerGroup, h.ConsumerGroup)
	return handler.Success(), nil
}

// list answers 38.
func (m *membership) list(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.GetConsumerListByGroupRequest) (*protocol.Command, error) {
	members, difference := m.clients.Members(h.ConsumerGroup), ""
	if topic, ok := req.Fields.Get(protocol.FieldSubscribersOf); ok {
		members, difference = m.clients.Subscribers(h.ConsumerGroup, string(topic))
	}
	if len(members) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "no consumer for this group, %s", h.ConsumerGroup)
	}
	resp, err := protocol.NewJSONResponse(nil, protocol.GetConsumerListByGroupBody{ConsumerIDList: members})
	if err == nil && difference != "" {
		resp.AddField(protocol.FieldDifference, difference)
	}
	return resp, err
}

// check answers 46.
func (m *membership) check(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var body protocol.CheckClientRequest
	if err := protocol.UnmarshalRequest(req.Body, &body); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "check of a client: %v", err)
	}
	if s := body.SubscriptionData; s != nil {
		if err := m.filters.Check(s.ExpressionType, s.SubString); err != nil {
			return nil, err
		}
	}
	return handler.Success(), nil
}

// consumers answers 203. Tools take code 206 for a group that has no consumer now.
func (m *membership) consumers(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.ConsumerGroupRequest) (*protocol.Command, error) {
	connected, ok := m.clients.Consumers(h.ConsumerGroup)
	if !ok {
		return nil, protocol.Errorf(protocol.ConsumerNotOnline, "the consumer group[%s] not online", h.ConsumerGroup)
	}
	req.Peer().AdaptConsumers(&connected)
	return protocol.NewJSONResponse(nil, connected)
}

// producers answers 204.
func (m *membership) producers(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.ProducerGroupRequest) (*protocol.Command, error) {
	connected := m.clients.Producers(h.ProducerGroup)
	if len(connected) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "the producer group[%s] not exist", h.ProducerGroup)
	}
	req.Peer().AdaptConnections(connected)
	return protocol.NewJSONResponse(nil, protocol.ProducerConnection{ConnectionSet: connected})
}

// allProducers answers 328.
func (m *membership) allProducers(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	table := protocol.ProducerTableInfo{Data: m.clients.AllProducers()}
	req.Peer().AdaptProducers(table)
	return protocol.NewJSONResponse(nil, table)
}
