package keyorder

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/spool"
)

// originQueues gives each edge a queue for its relayed requests. These queues follow the topic's write queues and
// count only as read queues. Adding one therefore moves no key, needs no barrier, and attracts no other messages.
type originQueues struct {
	First int32   `json:"first"` // the queue of Edges[0]
	Edges []int64 `json:"edges"` // hashes of their ids, in the order of their queues; never negative
}

// end returns the number of read queues that the topic needs.
func (o *originQueues) end() int32 { return o.First + int32(len(o.Edges)) }

func (o *originQueues) valid() bool { return o.First > 0 && o.First < o.end() && o.end() <= maxQueues }

// find returns the queue of an edge. Once the topic has maxQueues, further edges share the others' queues. o may be nil.
func (o *originQueues) find(edge int64) (id int32, ok bool) {
	if o == nil {
		return 0, false
	}
	i := slices.Index(o.Edges, edge)
	if i < 0 && o.end() == maxQueues {
		i = int(edge % int64(len(o.Edges)))
	}
	return o.First + int32(i), i >= 0
}

func (t *Table) origins(topic string) *originQueues {
	r := t.rows.View().Get(topic)
	if r == nil {
		return nil
	}
	return r.Origins
}

// IsOriginQueue reports whether OriginQueue has given q to an edge.
func (t *Table) IsOriginQueue(q *spool.Queue) bool {
	o := t.origins(q.Topic())
	return o != nil && q.ID() >= o.First && q.ID() < o.end()
}

// OriginQueue returns the queue for the relayed requests of an edge. ok is false if the topic's edges have no queues
// of their own. It waits for the disk at an edge's first request. After an error the request must not be stored,
// because no queue would keep its order.
func (t *Table) OriginQueue(topic string, origin []byte) (id int32, ok bool, err error) {
	edge, origins := int64(xxhash.Sum64(origin)>>1), t.origins(topic)
	readQueues, separate := t.separatesOrigins(topic)
	id, ok = origins.find(edge)
	if separate && ok && id < readQueues || !separate && origins == nil {
		return id, ok, nil
	}
	err = t.updateOrigins(topic, edge)
	if err != nil {
		return 0, false, fmt.Errorf("cannot save the queue of edge %.64q in topic %s: %w", origin, topic, err)
	}
	id, ok = t.origins(topic).find(edge)
	return id, ok, nil
}

// separatesOrigins reports whether a topic may have a queue for each edge. As with Grow, a fixed count stays,
// and so does a single queue, which keeps all messages in order.
func (t *Table) separatesOrigins(topic string) (readQueues int32, separate bool) {
	config, exists := t.o.Topics.Get(topic)
	if !exists || config.System || config.WriteQueueNums <= 1 || config.WriteQueueNums >= maxQueues {
		return 0, false
	}
	return config.ReadQueueNums, !t.Fixed(topic) && t.o.ByOrigin(topic)
}

// updateOrigins gives an edge its queue, or ends the topic's queues for edges. What a power cut after each step leaves:
//
//	row saved          a queue that is empty and not readable yet; the edge's next request repeats the second step
//	read count saved   nothing left to do
func (t *Table) updateOrigins(topic string, edge int64) error {
	t.resizing.Lock()
	defer t.resizing.Unlock()
	_, separate := t.separatesOrigins(topic)
	edit := func(topic string, r *row) bool { return t.editOrigins(topic, r, edge, separate) }
	err := t.rows.ChangeUnlessSuspended(0, t.editRows(edit, topic))
	if err != nil {
		return err
	}
	origins := t.origins(topic)
	old, exists := t.o.Topics.Get(topic)
	if origins == nil || !exists || old.ReadQueueNums >= origins.end() {
		return nil
	}
	config := old.TopicConfig
	config.ReadQueueNums = origins.end()
	config.Attributes = nil // Update takes changes of attributes
	return t.o.Topics.Update(config)
}

// editOrigins reports whether r changed. Requests change their queue only when a topic begins or ceases to separate
// its edges, so only then do they wait for its backlog.
func (t *Table) editOrigins(topic string, r *row, edge int64, separate bool) bool {
	_, known := r.Origins.find(edge)
	switch {
	case !separate && r.Origins == nil, separate && known:
		return false
	case !separate:
		t.addBarrier(topic, r)
		r.Origins = nil
	case r.Origins == nil:
		t.addBarrier(topic, r)
		r.Origins = &originQueues{First: t.writeQueues(topic), Edges: []int64{edge}}
	default:
		r.Origins = &originQueues{First: r.Origins.First, Edges: append(slices.Clip(r.Origins.Edges), edge)}
	}
	return true
}
