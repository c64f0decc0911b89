package admin

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// Subscriptions serves the requests about which groups consume which topics, and about the entries of consume queues.
type Subscriptions struct {
	store   *query.Store
	address func() string
}

// GroupsOfTopic returns the groups that subscribe to a topic or have consumed it (300).
func (s *Subscriptions) GroupsOfTopic(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	return protocol.NewJSONResponse(nil, protocol.GroupList{GroupList: s.store.GroupsOf(h.Topic)})
}

// TopicsOfGroup returns the topics in which a group has offsets (343).
func (s *Subscriptions) TopicsOfGroup(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.QueryTopicsByConsumerRequest) (*protocol.Command, error) {
	list := s.store.Offsets.Topics(h.Group)
	slices.Sort(list)
	return protocol.NewJSONResponse(nil, protocol.TopicList{TopicList: list, BrokerAddr: s.address()})
}

// Get returns a group's current subscription to a topic (345).
func (s *Subscriptions) Get(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GroupTopicRequest) (*protocol.Command, error) {
	body := protocol.QuerySubscriptionBody{Group: h.Group, Topic: h.Topic}
	body.SubscriptionData, _ = s.store.Clients.Subscription(h.Group, h.Topic)
	return protocol.NewJSONResponse(nil, body)
}

// Forbid returns whether a group may read a topic (353). It first changes that, if the request has a value.
func (s *Subscriptions) Forbid(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.UpdateGroupForbiddenRequest) (*protocol.Command, error) {
	if h.Readable.Present {
		if err := s.store.Groups.Forbid(h.Group, h.Topic, !h.Readable.Value); err != nil {
			return nil, err
		}
	}
	return protocol.NewJSONResponse(nil, protocol.GroupForbidden{
		Group: h.Group, Topic: h.Topic, Readable: !s.store.Groups.ReadForbidden(h.Group, h.Topic),
	})
}

// maxEntries limits the entries in one response to 321.
const maxEntries = 10_000

// QueueEntries returns entries of a consume queue (321).
func (s *Subscriptions) QueueEntries(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.QueryConsumeQueueRequest) (*protocol.Command, error) {
	q := s.store.Spool.LookupQueue([]byte(h.Topic), h.QueueID)
	if q == nil || q.Max() == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "%d@%s is not exist!", h.QueueID, h.Topic)
	}
	entries, err := s.store.Spool.Entries(q, h.Index, int(min(h.Count, maxEntries)))
	if err != nil {
		return nil, err
	}
	body := protocol.ConsumeQueueBody{MinQueueIndex: q.Min(), MaxQueueIndex: q.Max()}
	if h.ConsumerGroup != "" {
		if body.SubscriptionData, _ = s.store.Clients.Subscription(h.ConsumerGroup, h.Topic); body.SubscriptionData == nil {
			body.FilterData = h.ConsumerGroup + "@" + h.Topic + " is not online!"
		}
	}
	for _, e := range entries {
		data := protocol.ConsumeQueueData{PhysicOffset: e.LogOffset, PhysicSize: e.Size, TagsCode: e.TagsCode}
		if e.Gap {
			data.Msg = "there is no message at this offset"
		}
		body.QueueData = append(body.QueueData, data)
	}
	return protocol.NewJSONResponse(nil, body)
}
