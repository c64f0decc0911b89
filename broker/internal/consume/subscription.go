package consume

import (
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// filterOf returns the consumer's filter: from the expression in the request, or else from the group's heartbeats.
func (s *pullStream) filterOf(h *protocol.PullMessageRequest, group *groups.Group, topic *topics.Topic) (spool.Filter, error) {
	if h.SysFlag&protocol.PullSubscription != 0 {
		return s.filters.For(topic.Name, h.ExpressionType, h.Subscription)
	}
	wanted, err := s.heartbeatFilter(h, group, topic.Name)
	if err != nil {
		return nil, err
	}
	f, err := s.filters.For(topic.Name, []byte(wanted.Type), []byte(wanted.Expression))
	if e := protocol.AsError(err); err != nil && e.Code == protocol.SubscriptionParseFailed {
		return nil, protocol.Errorf(protocol.FilterDataNotExist, "the consumer's filter data not exist: %s", e.Remark)
	}
	return f, err
}

// heartbeatFilter returns the expression that the group's heartbeats have declared for a topic.
func (s *pullStream) heartbeatFilter(h *protocol.PullMessageRequest, group *groups.Group, topic string) (clients.Filter, error) {
	var none clients.Filter
	members, ok := s.clients.GroupBytes(h.ConsumerGroup)
	if !ok {
		return none, protocol.Errorf(protocol.SubscriptionNotExist, "the consumer's group info not exist, group: %s", h.ConsumerGroup)
	}
	if members.MessageModel == protocol.Broadcasting && !group.ConsumeBroadcastEnable {
		return none, protocol.Errorf(protocol.NoPermission, "the consumer group[%s] can not consume by broadcast way", group.Name)
	}
	sub, ok := members.SubscriptionBytes(h.Topic)
	if !ok {
		return none, protocol.Errorf(protocol.SubscriptionNotExist, "the consumer's subscription not exist, group: %s, topic: %s", h.ConsumerGroup, h.Topic)
	}
	if sub.SubVersion < h.SubVersion {
		return none, protocol.Errorf(protocol.SubscriptionNotLatest, "the consumer's subscription not latest, group: %s, topic: %s", h.ConsumerGroup, h.Topic)
	}
	wanted := clients.Filter{Type: sub.ExpressionType, Expression: sub.SubString}
	if members.MessageModel == protocol.Broadcasting { // each member reads for itself
		if own, ok := s.clients.FilterOf(s.polls.conn, group.Name, topic); ok {
			wanted = own
		}
	}
	return wanted, nil
}

// recordSubscription records the subscription of the current pull in the table of missed messages, and returns it.
// It returns nil for a broadcasting group.
func (s *pullStream) recordSubscription(topic, group string) *missed.Subscription {
	h, sub := &s.header, s.missed.Subscribe(topic, group)
	kind, expression := h.ExpressionType, h.Subscription
	if members, ok := s.clients.GroupBytes(h.ConsumerGroup); ok {
		sub.SetBroadcast(members.MessageModel == protocol.Broadcasting)
		if members.MessageModel == protocol.Broadcasting {
			return nil
		}
		if declared, ok := members.SubscriptionBytes(h.Topic); ok && h.SysFlag&protocol.PullSubscription == 0 {
			kind, expression = []byte(declared.ExpressionType), []byte(declared.SubString)
		}
	}
	sub.Reading(kind, expression)
	return sub
}
