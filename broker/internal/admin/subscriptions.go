package admin

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/internal/rocketmq/query"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// readers answers operators who reads what, and may: 300, 343, 345 and 353; and with 321
// what there is to read.
type Subscriptions struct {
	store   *query.Store
	address func() string
}

// GroupsOfTopic answers 300: groups that subscribe to a topic now or have read it.
func (r *Subscriptions) GroupsOfTopic(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	return protocol.NewJSONResponse(nil, protocol.GroupList{GroupList: r.store.GroupsOf(h.Topic)})
}

// TopicsOfGroup answers 343: what a group has read.
func (r *Subscriptions) TopicsOfGroup(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.QueryTopicsByConsumerRequest) (*protocol.Command, error) {
	list := r.store.Offsets.Topics(h.Group)
	slices.Sort(list)
	return protocol.NewJSONResponse(nil, protocol.TopicList{TopicList: list, BrokerAddr: r.address()})
}

// Get answers 345.
func (r *Subscriptions) Get(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GroupTopicRequest) (*protocol.Command, error) {
	body := protocol.QuerySubscriptionBody{Group: h.Group, Topic: h.Topic}
	body.SubscriptionData, _ = r.store.Clients.Subscription(h.Group, h.Topic)
	return protocol.NewJSONResponse(nil, body)
}

// Forbid answers 353: it sets whether a group may read a topic, when the request says so,
// and tells how it is.
func (r *Subscriptions) Forbid(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.UpdateGroupForbiddenRequest) (*protocol.Command, error) {
	if h.Readable.Present {
		if err := r.store.Groups.Forbid(h.Group, h.Topic, !h.Readable.Value); err != nil {
			return nil, err
		}
	}
	return protocol.NewJSONResponse(nil, protocol.GroupForbidden{
		Group: h.Group, Topic: h.Topic, Readable: !r.store.Groups.ReadForbidden(h.Group, h.Topic),
	})
}

// maxEntries bounds the entries in one answer to 321.
const maxEntries = 10_000

// QueueEntries answers 321: a consume queue as it is.
func (r *Subscriptions) QueueEntries(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.QueryConsumeQueueRequest) (*protocol.Command, error) {
	q := r.store.Spool.LookupQueue([]byte(h.Topic), h.QueueID)
	if q == nil || q.Max() == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "%d@%s is not exist!", h.QueueID, h.Topic)
	}
	entries, err := r.store.Spool.Entries(q, h.Index, int(min(h.Count, maxEntries)))
	if err != nil {
		return nil, err
	}
	body := protocol.ConsumeQueueBody{MinQueueIndex: q.Min(), MaxQueueIndex: q.Max()}
	if h.ConsumerGroup != "" {
		if body.SubscriptionData, _ = r.store.Clients.Subscription(h.ConsumerGroup, h.Topic); body.SubscriptionData == nil {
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
