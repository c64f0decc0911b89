package console

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// listGroups computes every group's lag for the order. That reads only memory.
func listGroups(r *request, s store) (any, error) {
	p, err := r.listParams()
	if err = cmp.Or(r.require(protocol.GetAllSubscriptionGroupConfig, "", ""), err); err != nil {
		return nil, err
	}
	var all []Group
	consumed := s.Offsets.TopicsByGroup()
	for name := range s.Groups.Snapshot().Groups {
		switch {
		case !p.system && message.IsSystemGroup(name) || !p.matches(name):
		case r.may(protocol.GetConsumeStats, "", name):
			all = append(all, sumLag(name, s.lagByTopic(name, s.Consumed(name, consumed[name]))))
		default:
			all = append(all, Group{Name: name, Restricted: true})
		}
	}
	slices.SortFunc(all, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(a.Name, b.Name)) })
	page, unacknowledged := pageOf(p, all), s.UnacknowledgedByGroup()
	for i := range page.Items {
		if g := &page.Items[i]; !g.Restricted {
			g.Members, g.DeadLetters = s.Clients.Count(g.Name), s.deadLetterCount(r, g.Name)
			g.Unacknowledged = unacknowledged[g.Name]
		}
	}
	return page, nil
}

func (s store) lagByTopic(group string, list []*topics.Topic) []GroupTopic {
	lags := make([]GroupTopic, len(list))
	for i, topic := range list {
		lags[i] = GroupTopic{Topic: topic.Name, Lag: s.Lag(group, topic)}
	}
	return lags
}

func sumLag(group string, lags []GroupTopic) Group {
	g := Group{Name: group, Topics: len(lags)}
	for _, t := range lags {
		g.Lag += t.Lag
	}
	return g
}

// deadLetterCount returns the number of a group's dead letters that await redelivery, or nil if the user may not see it.
func (s store) deadLetterCount(r *request, group string) *int64 {
	name := message.DeadLetterTopic(group)
	if !r.may(protocol.GetTopicStatsInfo, name, "") {
		return nil
	}
	if topic, ok := s.Topics.Get(name); ok {
		return new(s.DeadLetters(topic))
	}
	return new(int64)
}

func showGroup(r *request, s store) (any, error) {
	name := r.PathValue("group")
	p, err := r.listParams()
	if err = cmp.Or(r.require(protocol.GetConsumeStats, "", name), r.require(protocol.GetConsumerConnectionList, "", name), err); err != nil {
		return nil, err
	}
	if _, ok := s.Groups.Get(name); !ok {
		return nil, errorf(http.StatusNotFound, "there is no group %.255q", name)
	}
	list := s.Consumed(name, s.Offsets.Topics(name))
	lags := s.lagByTopic(name, list)
	slices.SortStableFunc(lags, func(a, b GroupTopic) int { return cmp.Compare(b.Lag, a.Lag) })
	d := GroupDetail{Group: sumLag(name, lags), Clients: s.members(name), ByTopic: head(lags), Queues: s.groupQueues(name, list, p)}
	d.Members, d.DeadLetters = s.Clients.Count(name), s.deadLetterCount(r, name)
	d.OldestAge, d.UnacknowledgedByTopic = s.OldestUnread(name, list), map[string]int64{}
	for _, topic := range s.Offsets.Topics(name) {
		n, _ := s.Unacknowledged(name, topic)
		d.Unacknowledged += n
		if n > 0 && len(d.UnacknowledgedByTopic) < maxLimit {
			d.UnacknowledgedByTopic[topic] = n
		}
	}
	return d, nil
}

func (s store) members(group string) []Member {
	consumers, _ := s.Clients.Consumers(group)
	members := []Member{}
	for _, c := range head(consumers.ConnectionSet) {
		members = append(members, Member{ID: shorten(c.ClientID), Address: c.ClientAddr, Language: c.Language})
	}
	return members
}

// groupQueues returns a page of a group's positions, and reads only those.
func (s store) groupQueues(group string, list []*topics.Topic, p listParams) Page[GroupQueue] {
	page := Page[GroupQueue]{Items: []GroupQueue{}}
	for _, topic := range list {
		if !p.matches(topic.Name) {
			continue
		}
		for id := max(p.offset-page.Total, 0); id < int(topic.ReadQueueNums) && len(page.Items) < p.limit; id++ {
			at := s.Position(group, topic.Name, int32(id))
			page.Items = append(page.Items, GroupQueue{
				Topic: topic.Name, Queue: int32(id), Max: at.BrokerOffset, Committed: at.ConsumerOffset,
				Lag: s.QueueLag(group, topic.Name, int32(id)).Messages, LastConsumed: timeOf(at.LastTimestamp),
			})
		}
		page.Total += int(topic.ReadQueueNums)
	}
	return page
}
