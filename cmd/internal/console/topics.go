package console

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// listTopics reads queues and forwarders only for the topics of the page.
func listTopics(r *request, s store) (any, error) {
	p, err := r.listParams()
	if err = cmp.Or(r.require(protocol.GetAllTopicConfig, "", ""), err); err != nil {
		return nil, err
	}
	view := s.Topics.View()
	var names []string
	for name, topic := range view.All() {
		if (p.system || !query.IsSystemTopic(topic)) && p.matches(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	shown := pageOf(p, names)
	lanes := s.lanes(shown.Items)
	page := Page[Topic]{Total: shown.Total, Items: make([]Topic, len(shown.Items))}
	for i, name := range shown.Items {
		if topic := view.Get(name); r.may(protocol.GetTopicStatsInfo, name, "") {
			page.Items[i] = summarizeTopic(topic, s.Ranges(topic), lanes)
		} else {
			page.Items[i] = summarizeTopic(topic, nil, nil)
			page.Items[i].Restricted = true
		}
	}
	return page, nil
}

// summarizeTopic sums up a topic's queues, and those of lanes that belong to it.
func summarizeTopic(topic *topics.Topic, ranges []protocol.TopicOffset, lanes []routestatus.Lane) Topic {
	t := Topic{Name: topic.Name, System: query.IsSystemTopic(topic), Queues: int(query.QueueCount(topic))}
	var lastWrite int64
	for _, q := range ranges {
		t.Messages += max(q.MaxOffset-q.MinOffset, 0)
		lastWrite = max(lastWrite, q.LastUpdateTimestamp)
	}
	t.LastWrite = timeOf(lastWrite)
	for i := range lanes {
		if lanes[i].Topic == topic.Name {
			t.Backlog = cmp.Or(t.Backlog, new(int64))
			*t.Backlog += lanes[i].Backlog
		}
	}
	return t
}

// timeOf converts ms since 1970. It returns the zero time for a value that is unknown or has no RFC 3339 form.
func timeOf(ms int64) time.Time {
	if ms == 0 || !message.ValidTimestamp(ms) {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// readableTopic is topic for a user who may read its messages.
func (s store) readableTopic(r *request) (*topics.Topic, error) {
	return s.topic(r, r.requireMessages(r.PathValue("topic")))
}

// topic returns the topic in the request's path. A denial comes first, so that it does not reveal whether the topic exists.
func (s store) topic(r *request, denial error) (*topics.Topic, error) {
	if denial != nil {
		return nil, denial
	}
	name := r.PathValue("topic")
	topic, ok := s.Topics.Get(name)
	if !ok {
		return nil, errorf(http.StatusNotFound, "there is no topic %.255q", name)
	}
	return topic, nil
}

func showTopic(r *request, s store) (any, error) {
	topic, err := s.topic(r, r.require(protocol.GetTopicStatsInfo, r.PathValue("topic"), ""))
	if err != nil {
		return nil, err
	}
	ranges, lanes := s.Ranges(topic), s.lanes([]string{topic.Name})
	d := TopicDetail{Topic: summarizeTopic(topic, ranges, lanes), Offsets: make([]QueueRange, len(ranges)), Forwarding: explainRoutes(lanes)}
	if topic.Readable {
		d.Permission = "r"
	}
	if topic.Writable {
		d.Permission += "w"
	}
	for id, q := range ranges {
		d.Offsets[id] = QueueRange{Queue: int32(id), Min: q.MinOffset, Max: q.MaxOffset, LastWrite: timeOf(q.LastUpdateTimestamp)}
	}
	for _, group := range s.GroupsOf(topic.Name) {
		if r.may(protocol.GetConsumeStats, topic.Name, group) {
			d.Groups = append(d.Groups, TopicGroup{Name: group, Lag: s.Lag(group, topic)})
		}
	}
	slices.SortStableFunc(d.Groups, func(a, b TopicGroup) int { return cmp.Compare(b.Lag, a.Lag) })
	d.Groups, d.GroupCount = head(d.Groups), len(d.Groups)
	return d, nil
}
