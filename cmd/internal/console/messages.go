package console

import (
	"cmp"
	"math"
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	maxMessages = 200 // of one page
	// maxReadMessages ends a page of one edge's messages early. No index has them.
	maxReadMessages = 10_000
)

func listMessages(r *request, s store) (any, error) {
	if key := r.params.Get("key"); key != "" {
		return searchMessages(r, s, key)
	}
	topic, err := s.topic(r, protocol.ViewMessageByID)
	if err != nil {
		return nil, err
	}
	limit, badLimit := r.limit(maxMessages)
	ends, badStart := browseFrom(r, topic)
	if err := cmp.Or(badLimit, badStart); err != nil {
		return nil, err
	}
	list := Messages{Items: []Message{}}
	var at query.Location
	add := r.permitted(func(m *message.Message) { list.Items = append(list.Items, summarize(m, at)) })
	for read := 0; ends != nil && len(list.Items) < limit && read < maxReadMessages; {
		var locations []query.Location
		locations, ends, err = s.Older(topic.Name, ends, limit-len(list.Items))
		if err != nil {
			return nil, err
		}
		for _, at = range locations {
			_, err := s.Visit(topic.Name, at, add)
			if err = cmp.Or(err, r.Context().Err()); err != nil {
				return nil, err
			}
		}
		if len(locations) == 0 { // Older has reached its own bound
			break
		}
		read += len(locations)
	}
	list.Cursor = encodeCursor(ends)
	return list, nil
}

// permitted returns a function that calls f only for the messages that the user may get, of a topic that it may read.
// With the parameter edge, they must also come from that edge.
func (r *request) permitted(f func(*message.Message)) func(*message.Message) {
	permit, edge := r.access.PermitOf(r.visitor.User, r.visitor.Addr.Addr(), ""), r.params.Get("edge")
	return func(m *message.Message) {
		selected := edge == "" || string(origin.Of(m.Properties)) == edge
		if selected && permit.MayDeliver([]byte(m.Topic), m.Properties) == nil {
			f(m)
		}
	}
}

// browseFrom returns, for each queue, the offset below which the requested page lies.
func browseFrom(r *request, topic *topics.Topic) ([]int64, error) {
	queues := int(query.QueueCount(topic))
	only, err := r.number("queue", -1, 0, queues-1)
	if err != nil {
		return nil, err
	}
	ends := slices.Repeat([]int64{math.MaxInt64}, queues)
	if cursor := r.params.Get("cursor"); cursor != "" {
		if ends, err = decodeCursor(cursor, queues); err != nil {
			return nil, err
		}
	}
	if only >= 0 {
		clear(ends[:only])
		clear(ends[only+1:])
	}
	return ends, nil
}

// searchMessages finds messages by a key, a unique key or an offset id.
func searchMessages(r *request, s store, key string) (any, error) {
	topic, err := s.topic(r, protocol.QueryMessage)
	if err != nil {
		return nil, err
	}
	list := Messages{Items: []Message{}}
	add := r.permitted(func(m *message.Message) { list.Items = append(list.Items, summarize(m, locationOf(m))) })
	if err := s.visitOffsetID(topic.Name, key, add); err != nil || len(list.Items) > 0 {
		return list, err
	}
	var records spool.Records
	defer records.Release()
	if _, err := s.Find(r.Context(), spool.KeyQuery{Topic: topic.Name, Key: key, Max: query.MaxFound}, &records); err != nil {
		return nil, err
	}
	err = query.Each(&records, add)
	slices.Reverse(list.Items)
	return list, err
}

// visitOffsetID calls f if id is the offset id of a message that one of the topic's queues still has.
func (s store) visitOffsetID(topic, id string, f func(*message.Message)) error {
	named, ok := s.messageOfOffsetID(id)
	if !ok {
		return nil
	}
	_, err := s.Visit(topic, locationOf(&named), func(m *message.Message) {
		if m.PhysicalOffset == named.PhysicalOffset {
			f(m)
		}
	})
	return err
}

func (s store) messageOfOffsetID(id string) (m message.Message, ok bool) {
	host, offset, err := message.ParseOffsetID(id)
	if err != nil {
		return m, false
	}
	record, err := query.RecordAt(s.Spool, offset)
	ok = err == nil && message.Decode(record, &m) == nil && m.StoreHost == host // another broker's id names another message
	return m, ok
}

func locationOf(m *message.Message) query.Location {
	return query.Location{Queue: m.QueueID, Offset: m.QueueOffset}
}

func showMessage(r *request, s store) (any, error) {
	topic, err := s.topic(r, protocol.ViewMessageByID)
	queue, badQueue := parseNumber("queue", r.PathValue("queue"), 0, math.MaxInt32)
	offset, badOffset := parseNumber("offset", r.PathValue("offset"), 0, math.MaxInt64)
	if err = cmp.Or(err, badQueue, badOffset); err != nil {
		return nil, err
	}
	var d MessageDetail
	at := query.Location{Queue: int32(queue), Offset: offset}
	_, err = s.Visit(topic.Name, at, r.permitted(func(m *message.Message) {
		d = MessageDetail{
			Message: summarize(m, at), Topic: topic.Name, BornHost: m.BornHost.String(), Reconsumed: m.ReconsumeTimes,
			Born: timeOf(m.BornTimestamp), Content: contentOf(m.SysFlag, m.Body, message.ParseProperties(m.Properties)),
		}
	}))
	if err == nil && d.Topic == "" {
		err = errorf(http.StatusNotFound, "queue %d of %s has no message at offset %d", queue, topic.Name, offset)
	}
	return d, err
}
