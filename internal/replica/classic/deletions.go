package classic

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// deletions infers which topics the master has deleted; its log does not say. There are two signs: a
// queue begins at offset 0 again, or a topic is gone from the master's table and queues.
//
// A tombstone is durable before the record that restarts a queue is appended. After a power cut in
// between, the queue is empty and the record simply begins it.
type deletions struct {
	spool  *spool.Spool
	master *master
	log    *slog.Logger

	mu   sync.Mutex        // held during appends and while a tombstone is applied
	seen map[queueKey]bool // queues with a record from this connection, which may not be dispatched yet
}

type queueKey struct {
	topic string
	id    int32
}

func newDeletions(sp *spool.Spool, m *master, log *slog.Logger) *deletions {
	return &deletions{spool: sp, master: m, log: log, seen: map[queueKey]bool{}}
}

// restarted returns the queue of a record that has queue offset 0 although the queue may have earlier
// messages, or else nil. It is called with each record, in order and under mu.
func (d *deletions) restarted(offset int64, record []byte) *spool.Queue {
	v, err := message.ViewOf(record)
	if err != nil {
		return nil
	}
	if tx := v.SysFlag().Transaction(); tx == message.TransactionPrepared || tx == message.TransactionRollback {
		return nil // in no queue
	}
	seen := d.seen[queueKey{string(v.Topic()), v.QueueID()}]
	if !seen {
		d.seen[queueKey{string(v.Topic()), v.QueueID()}] = true
	}
	if v.QueueOffset() != 0 || v.QueueID() < 0 || v.PhysicalOffset() != offset || v.Verify() != nil {
		return nil
	}
	if q := d.spool.LookupQueue(v.Topic(), v.QueueID()); seen || q != nil && q.Max() > 0 {
		return d.spool.Queue(string(v.Topic()), v.QueueID())
	}
	return nil
}

// deleteEarlier deletes the earlier messages of a restarted queue, and the other queues of its topic
// that must be as old. The whole log is dispatched.
//
// The tombstone is placed as early as possible, because the new topic's first messages may have gone to
// queues that the old one never used.
func (d *deletions) deleteEarlier(ctx context.Context, q *spool.Queue) error {
	if q.Max() == 0 {
		return nil // an earlier tombstone has emptied it
	}
	masterStart, _, err := d.master.logRange(ctx)
	if err != nil {
		return err
	}
	start, _, _ := d.spool.Extent()
	cut := max(start, d.spool.DeletedBefore(q.Topic())+1)
	last, ok := lastEntry(d.spool, q)
	if ok {
		cut = last.LogOffset + int64(last.Size)
	}
	// Apache also restarts a single queue whose messages have all expired.
	if ok && last.LogOffset >= masterStart {
		cut = d.endOfQueuesBegunBefore(q.Topic(), cut)
	}
	return d.delete(spool.Tombstone{Topic: q.Topic(), Offset: cut})
}

// endOfQueuesBegunBefore returns the first log offset from cut on that no queue of a topic spans.
func (d *deletions) endOfQueuesBegunBefore(topic string, cut int64) int64 {
	type span struct{ first, end int64 }
	var spans []span
	for q := range d.spool.Queues() {
		if q.Topic() != topic {
			continue
		}
		first, err := d.spool.Entries(q, q.Min(), 1)
		if last, ok := lastEntry(d.spool, q); ok && err == nil && len(first) == 1 {
			spans = append(spans, span{first[0].LogOffset, last.LogOffset + int64(last.Size)})
		}
	}
	for moved := true; moved; {
		moved = false
		for _, s := range spans {
			if s.first < cut && cut < s.end {
				cut, moved = s.end, true
			}
		}
	}
	return cut
}

func (d *deletions) delete(t spool.Tombstone) error {
	if err := d.spool.ApplyTombstones([]spool.Tombstone{t}); err != nil {
		return fmt.Errorf("cannot delete topic %s as the master did: %w", t.Topic, err)
	}
	d.log.Info("topic deleted, as on the master", "topic", t.Topic, "offset", t.Offset)
	return nil
}

// storedTopics returns one used queue of each topic that an operator can delete, and a log offset that
// the master's log had reached by then.
func (d *deletions) storedTopics() (queues map[string]int32, end int64) {
	queues = map[string]int32{}
	for q := range d.spool.Queues() {
		if topic := q.Topic(); q.Max() > 0 && !message.IsSystemTopic(topic) && !message.IsLightQueue(topic) {
			queues[topic] = q.ID()
		}
	}
	return queues, d.spool.End()
}

// deletedTopics returns tombstones for the result of storedTopics, given a later topic table. A master
// that has merely lost its table still has the queues, so their messages stay.
func (m *master) deletedTopics(ctx context.Context, stored map[string]int32, end int64, table map[string]protocol.TopicConfig) ([]spool.Tombstone, error) {
	var deleted []spool.Tombstone
	for topic, id := range stored {
		if _, listed := table[topic]; listed {
			continue
		}
		resp, err := m.call(ctx, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic, QueueID: id})
		if err != nil {
			return nil, err
		}
		var next protocol.OffsetResponse
		if err := resp.DecodeHeader(&next); err != nil {
			return nil, fmt.Errorf("cannot decode the master's offset of topic %s: %w", topic, err)
		}
		if next.Offset == 0 {
			deleted = append(deleted, spool.Tombstone{Topic: topic, Offset: end})
		}
	}
	return deleted, nil
}

// apply applies the result of deletedTopics, except where a later tombstone exists.
func (d *deletions) apply(deleted []spool.Tombstone) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range deleted {
		if t.Offset > d.spool.DeletedBefore(t.Topic) {
			if err := d.delete(t); err != nil {
				return err
			}
		}
	}
	return nil
}
