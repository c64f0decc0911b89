package keyorder

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/spool"
)

const (
	// maxSeries bounds the queues of one edge.
	maxSeries = 16
	// seriesQueues is the queue count of a topic from which only an edge without a queue gets a new one.
	seriesQueues = maxQueues / 2
)

// The values of originQueues.Series that are no hashes.
const (
	noSeries  = 0  // an edge's requests that belong to no series
	unclaimed = -1 // the edge's next new series takes the queue
)

// originQueues gives each series of each edge a queue for its relayed requests. The sidecar itself counts as the edge
// with an empty id. These queues follow the topic's write queues and count only as read queues. Adding one therefore
// moves no key, needs no barrier, and attracts no other messages.
type originQueues struct {
	First int32   `json:"first"` // the queue of Edges[0]
	Edges []int64 `json:"edges"` // hashes of their ids, in the order of their queues; never negative
	// Series has the hash of each queue's series. A release without series drops it, and uses each edge's first queue.
	Series []int64 `json:"series,omitempty"`
}

// A seriesKey has the hashes of an edge and of one of its series.
type seriesKey struct{ edge, series int64 }

// localOthers stands for the sidecar's own requests without a series. They stay in the queue of their ordering key.
var localOthers = keyOf(nil, "")

func keyOf(origin []byte, series string) seriesKey {
	k := seriesKey{edge: int64(xxhash.Sum64(origin) >> 1), series: noSeries}
	if series != "" {
		k.series = max(int64(xxhash.Sum64String(series)>>1), 1)
	}
	return k
}

// end returns the number of read queues that the topic needs.
func (o *originQueues) end() int32 { return o.First + int32(len(o.Edges)) }

func (o *originQueues) valid() bool {
	return o.First > 0 && o.First < o.end() && o.end() <= maxQueues && len(o.Series) <= len(o.Edges)
}

// bySeries reports whether new requests are stored by series. o may be nil.
func (o *originQueues) bySeries() bool { return o != nil && len(o.Series) == len(o.Edges) }

// find returns the queue of a series, unless it has yet to get one. At a limit, a series shares a queue of its edge,
// and an edge shares one of the topic. That choice is stable, because the queues to choose from can no longer change.
// o may be nil.
func (o *originQueues) find(k seriesKey) (id int32, ok bool) {
	if !o.bySeries() || k == localOthers {
		return 0, false
	}
	own, claimable := make([]int32, 0, maxSeries), false
	for i, edge := range o.Edges {
		if edge != k.edge {
			continue
		}
		if o.Series[i] == k.series {
			return o.First + int32(i), true
		}
		own, claimable = append(own, o.First+int32(i)), claimable || o.Series[i] == unclaimed
	}
	switch {
	case len(own) == 0 && o.end() == maxQueues:
		return o.First + int32(k.edge%int64(len(o.Edges))), true
	case len(own) == 0, claimable, len(own) < maxSeries && o.end() < seriesQueues:
		return 0, false
	}
	return own[k.series%int64(len(own))], true
}

// claim gives a series an unclaimed queue of its edge, or else a new one. o must not be shared yet.
func (o *originQueues) claim(k seriesKey) {
	for i, edge := range o.Edges {
		if edge == k.edge && o.Series[i] == unclaimed {
			o.Series[i] = k.series
			return
		}
	}
	o.Edges, o.Series = append(o.Edges, k.edge), append(o.Series, k.series)
}

func (t *Table) origins(topic string) *originQueues {
	r := t.rows.View().Get(topic)
	if r == nil {
		return nil
	}
	return r.Origins
}

// IsOriginQueue reports whether OriginQueue has given q to an edge or a series.
func (t *Table) IsOriginQueue(q *spool.Queue) bool {
	o := t.origins(q.Topic())
	return o != nil && q.ID() >= o.First && q.ID() < o.end()
}

// OriginQueue returns the queue for a relayed request. origin is empty for a local one. series returns the name of its
// series or "", and is called only if that matters. ok is false if the request stays in the queue that its sender has
// selected. It waits for the disk at the first request of a series. After an error the request must not be stored,
// because no queue would keep its order.
func (t *Table) OriginQueue(topic string, origin []byte, series func() string) (id int32, ok bool, err error) {
	origins := t.origins(topic)
	readQueues, separate := t.separatesOrigins(topic)
	if !separate && origins == nil {
		return 0, false, nil
	}
	k := keyOf(origin, series())
	if k == localOthers {
		if separate && !origins.bySeries() {
			// The barrier is set before this request, so that no series waits for it.
			// After an error, the first series sets the barrier.
			_ = t.updateOrigins(topic, k)
		}
		return 0, false, nil
	}
	id, ok = origins.find(k)
	if separate && ok && id < readQueues {
		return id, true, nil
	}
	err = t.updateOrigins(topic, k)
	if err != nil {
		return 0, false, fmt.Errorf("cannot save a queue for relayed requests in topic %s: %w", topic, err)
	}
	id, ok = t.origins(topic).find(k)
	return id, ok, nil
}

// separatesOrigins reports whether a topic may have a queue for each edge and series. As with Grow, a fixed count stays,
// and so does a single queue, which keeps all messages in order.
func (t *Table) separatesOrigins(topic string) (readQueues int32, separate bool) {
	config, exists := t.o.Topics.Get(topic)
	if !exists || config.System || config.WriteQueueNums <= 1 || config.WriteQueueNums >= maxQueues {
		return 0, false
	}
	return config.ReadQueueNums, !t.Fixed(topic) && t.o.ByOrigin(topic)
}

// updateOrigins gives a series its queue, or ends the topic's queues for series. What a power cut after each step leaves:
//
//	row saved          a queue that is empty and not readable yet; the series' next request repeats the second step
//	read count saved   nothing left to do
func (t *Table) updateOrigins(topic string, k seriesKey) error {
	t.resizing.Lock()
	defer t.resizing.Unlock()
	_, separate := t.separatesOrigins(topic)
	edit := func(topic string, r *row) bool { return t.editOrigins(topic, r, k, separate) }
	err := t.rows.ChangeUnlessSuspended(0, t.editRows(edit, topic))
	if err != nil {
		return err
	}
	origins := t.origins(topic)
	old, exists := t.o.Topics.Get(topic)
	if origins == nil || k == localOthers || !exists || old.ReadQueueNums >= origins.end() {
		return nil
	}
	config := old.TopicConfig
	config.ReadQueueNums = origins.end()
	config.Attributes = nil // Update takes changes of attributes
	return t.o.Topics.Update(config)
}

// editOrigins reports whether r changed. Requests change their queue only when a topic begins or ceases to separate
// its series, so only then do they wait for its backlog.
func (t *Table) editOrigins(topic string, r *row, k seriesKey, separate bool) bool {
	old := r.Origins
	_, known := old.find(k)
	if !separate && old == nil || separate && (known || k == localOthers && old.bySeries()) {
		return false
	}
	if !separate || !old.bySeries() {
		t.addBarrier(topic, r)
	}
	if !separate {
		r.Origins = nil
		return true
	}
	if old == nil { // a row without a queue is not valid
		old = &originQueues{First: t.writeQueues(topic), Edges: []int64{k.edge}}
	}
	o := &originQueues{First: old.First, Edges: slices.Clone(old.Edges), Series: slices.Clone(old.Series)}
	for !o.bySeries() {
		o.Series = append(o.Series, unclaimed)
	}
	if _, known = o.find(k); !known && k != localOthers {
		o.claim(k)
	}
	r.Origins = o
	return true
}
