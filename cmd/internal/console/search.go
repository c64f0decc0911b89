package console

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	maxMessages     = 200             // of one page
	maxReadMessages = 100_000         // for one page
	maxPassTime     = 3 * time.Second // of the index's pass, and of the scan
)

// A search fills one page of Messages. For a key it asks the index, which is fast but lacks ordering keys, and may be
// off or behind. If that finds nothing, it scans the messages. So an empty page without a cursor has seen them all.
type search struct {
	store
	request   *request
	permit    access.Permit
	key, edge string           // either may be ""
	named     *message.Message // the one whose offset id the key is, or nil
	queues    map[string]int32 // by topic; a key is also sought in the queues that a topic has had before it was reduced
	limit     int
	page      Messages
}

// A searchStep adds a topic's messages below the offsets ends to the page. It returns the offsets at which it has had
// to stop, or nil.
type searchStep func(ctx context.Context, topic string, ends []int64) (next []int64, err error)

// findMessages returns the requested page of the messages of some topics, which are sorted by name.
func findMessages(r *request, s store, list []*topics.Topic) (Messages, error) {
	limit, badLimit := r.limit(maxMessages)
	scanOnly, badScan := r.number("scan", 0, 0, 1)
	if err := cmp.Or(badLimit, badScan); err != nil {
		return Messages{}, err
	}
	q := &search{store: s, request: r, permit: r.permit(), key: r.params.Get("key"), edge: r.params.Get("edge"), limit: limit}
	if q.key != "" {
		q.named, q.queues = s.messageOfOffsetID(q.key), map[string]int32{}
		for queue := range s.Spool.Queues() {
			q.queues[queue.Topic()] = max(q.queues[queue.Topic()], queue.ID()+1)
		}
	}
	if q.key != "" && scanOnly == 0 {
		q.page = Messages{Indexed: true}
		if err := q.pass(list, q.lookUp); err != nil || len(q.page.Items) > 0 {
			return q.page, err
		}
	}
	q.page = Messages{Items: []Message{}}
	err := q.pass(list, q.scan)
	return q.page, err
}

// pass takes a step in each topic from the request's cursor on, and sets the page's cursor if one stops.
func (q *search) pass(list []*topics.Topic, step searchStep) error {
	ctx, cancel := context.WithTimeout(q.request.Context(), maxPassTime)
	defer cancel()
	for _, topic := range list {
		ends, err := startIn(q.request, topic.Name, int(max(query.QueueCount(topic), q.queues[topic.Name])))
		if ends != nil {
			ends, err = step(ctx, topic.Name, ends)
		}
		if err = cmp.Or(err, q.request.Context().Err()); err != nil {
			return err
		}
		if ends != nil {
			q.page.Cursor = cursorIn(topic.Name, ends)
			break
		}
	}
	return nil
}

// lookUp is the step that uses the index.
func (q *search) lookUp(ctx context.Context, topic string, ends []int64) ([]int64, error) {
	if q.named != nil {
		if q.named.Topic != topic {
			return nil, nil
		}
		return nil, q.visit(place{topic, locationOf(q.named)})
	}
	selected := func(v *message.View) bool {
		return int(v.QueueID()) < len(ends) && v.QueueOffset() < ends[v.QueueID()] && q.shows(topic, v.Properties())
	}
	free := min(q.limit-len(q.page.Items), query.MaxFound)
	var records spool.Records
	defer records.Release()
	_, err := q.Spool.Find(ctx, spool.KeyQuery{Topic: topic, Key: q.key, Max: free + 1, Select: selected}, &records)
	if err != nil && ctx.Err() == nil && !errors.Is(err, spool.ErrNoIndex) {
		return nil, err
	}
	var found []Message
	err = query.Each(&records, func(m *message.Message) { found = append(found, summarize(m, place{topic, locationOf(m)})) })
	slices.Reverse(found)
	for _, m := range found[:min(len(found), free)] {
		q.page.Items, ends[m.Queue] = append(q.page.Items, m), m.Offset
	}
	if len(found) <= free && ctx.Err() == nil {
		return nil, err
	}
	return ends, err
}

// scan is the step that reads each message, the newest first.
func (q *search) scan(ctx context.Context, topic string, ends []int64) (_ []int64, err error) {
	for ends != nil && len(q.page.Items) < q.limit && q.page.Read < maxReadMessages && ctx.Err() == nil {
		var locations []query.Location
		locations, ends, err = q.Older(topic, ends, min(q.limit-len(q.page.Items), maxReadMessages-q.page.Read))
		if err != nil || len(locations) == 0 { // Older has a bound of its own
			return ends, err
		}
		for _, at := range locations {
			if err := q.visit(place{topic, at}); err != nil {
				return nil, err
			}
		}
	}
	return ends, nil
}

// visit reads a message, and adds it to the page if it matches.
func (q *search) visit(at place) error {
	_, err := q.Visit(at.topic, at.Location, func(m *message.Message) {
		q.page.Read, q.page.ReadBackTo = q.page.Read+1, timeOf(m.StoreTimestamp)
		if q.hasKey(m) && q.shows(m.Topic, m.Properties) {
			q.page.Items = append(q.page.Items, summarize(m, at))
		}
	})
	return err
}

// shows reports whether a message is from the requested edge, and the user may get it.
func (q *search) shows(topic string, properties []byte) bool {
	return (q.edge == "" || string(origin.Of(properties)) == q.edge) && q.permit.MayDeliver([]byte(topic), properties) == nil
}

// hasKey reports whether the requested key is an id, a lookup key or the ordering key of a message.
func (q *search) hasKey(m *message.Message) bool {
	if q.key == "" || q.named != nil && q.named.PhysicalOffset == m.PhysicalOffset {
		return true
	}
	for _, name := range [...]string{message.PropertyUniqueKey, message.PropertyShardingKey, q.orderingKey(m.Topic)} {
		if value, _ := message.Property(m.Properties, name); string(value) == q.key {
			return true
		}
	}
	keys, _ := message.Property(m.Properties, message.PropertyKeys)
	return slices.ContainsFunc(bytes.Split(keys, []byte(" ")), func(key []byte) bool { return string(key) == q.key })
}

// messageOfOffsetID returns nil unless id is the offset id of a record in the store.
func (s store) messageOfOffsetID(id string) *message.Message {
	host, offset, err := message.ParseOffsetID(id)
	if err != nil {
		return nil
	}
	var m message.Message
	record, err := query.RecordAt(s.Spool, offset)
	if err != nil || message.Decode(record, &m) != nil || m.StoreHost != host { // another broker's id names another message
		return nil
	}
	return &m
}

func locationOf(m *message.Message) query.Location {
	return query.Location{Queue: m.QueueID, Offset: m.QueueOffset}
}
