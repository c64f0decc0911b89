package client

import (
	"context"
	"fmt"

	"github.com/sluicemq/sluice/client/internal/offsetfile"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
)

// An offsetStore keeps the committed offsets of one group. Its methods are safe for concurrent use.
type offsetStore interface {
	// load returns known == false if the queue has no committed offset.
	load(ctx context.Context, q Queue) (offset int64, known bool, err error)
	// epoch returns the epoch of the loaded offset. A broker's own offsets need none.
	epoch(q Queue) queueepoch.Epoch
	// save stores where a group starts.
	save(ctx context.Context, q Queue, offset int64) error
	// commit stores a member's progress. Without rewind, a higher offset of another member may stay.
	commit(ctx context.Context, q Queue, p progress, rewind bool) error
	close() error
}

// progress is how far a member has consumed a queue.
type progress struct {
	offset  int64
	epoch   queueepoch.Epoch
	rewinds int // see queueCache
}

// brokerOffsets keeps each offset at the broker of its queue.
type brokerOffsets struct {
	c     *Client
	group string
}

func (s brokerOffsets) load(ctx context.Context, q Queue) (int64, bool, error) {
	// By default a broker reports 0 for a young queue, which would override FromWhere.
	return s.c.committedOffset(ctx, s.group, q, protocol.Opt[bool]{Present: true})
}

func (s brokerOffsets) save(ctx context.Context, q Queue, offset int64) error {
	return s.c.CommitOffset(ctx, s.group, q, offset)
}

func (s brokerOffsets) commit(ctx context.Context, q Queue, p progress, rewind bool) error {
	req := s.c.commitRequest(s.group, q, p.offset)
	req.AddField(queueepoch.Field, p.epoch.String())
	if rewind {
		req.AddField(queueepoch.FieldRewind, "true")
	}
	_, err := s.c.callMaster(ctx, q, req)
	return err
}

func (brokerOffsets) epoch(Queue) queueepoch.Epoch { return queueepoch.Epoch{} }

func (brokerOffsets) close() error { return nil }

// fileOffsets keeps the offsets of a broadcasting consumer in a local file.
type fileOffsets struct{ file *offsetfile.File }

func openFileOffsets(path, group string) (offsetStore, error) {
	file, err := offsetfile.Open(path, group)
	if err != nil {
		return nil, err
	}
	return fileOffsets{file}, nil
}

func (s fileOffsets) load(_ context.Context, q Queue) (int64, bool, error) {
	saved, known := s.file.Get(q)
	return saved.Offset, known, nil
}

func (s fileOffsets) epoch(q Queue) queueepoch.Epoch {
	saved, _ := s.file.Get(q)
	return saved.Epoch
}

func (s fileOffsets) save(_ context.Context, q Queue, offset int64) error {
	return s.file.Save(q, offsetfile.Position{Offset: offset})
}

func (s fileOffsets) commit(_ context.Context, q Queue, p progress, _ bool) error {
	p.epoch.Reset = 0 // a reset moves only running consumers, as brokers keep no offsets of the others
	return s.file.Save(q, offsetfile.Position{Offset: p.offset, Epoch: p.epoch})
}

func (s fileOffsets) close() error { return s.file.Close() }

// commit saves a queue's offset if it has changed. Brokers may reorder requests, so a queue has one
// commit in flight at a time, and that is awaited even after ctx ends. None follows the final one,
// because the queue may then belong to another member.
func (m *member) commit(ctx context.Context, q *processQueue, final bool) error {
	q.committing.Lock()
	defer q.committing.Unlock()
	if q.released {
		return nil
	}
	q.released = final
	p, due := m.uncommitted(q)
	if !due || !m.holdsLock(q) {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.c.o.CallTimeout)
	defer cancel()
	if err := m.offsets.commit(ctx, q.queue, p, p.rewinds != q.rewound); err != nil {
		q.committed.Store(-1) // the broker may have stored it
		m.logger.Warn("cannot commit an offset", "queue", q.queue, "offset", p.offset, "err", err)
		return fmt.Errorf("cannot commit offset %d of %s queue %d of %s: %w", p.offset, q.queue.Topic, q.queue.QueueID, q.queue.BrokerName, err)
	}
	q.committed.Store(p.offset)
	q.rewound = p.rewinds
	return nil
}

func (m *member) uncommitted(q *processQueue) (p progress, due bool) {
	p, confirmed := m.cache.progress(q)
	return p, confirmed && p.offset != q.committed.Load()
}

// commitAll commits every queue whose offset has changed.
func (m *member) commitAll(ctx context.Context) error {
	var changed []*processQueue
	for _, q := range m.processQueues() {
		if _, due := m.uncommitted(q); due {
			changed = append(changed, q)
		}
	}
	return inParallel(changed, func(q *processQueue) error { return m.commit(ctx, q, false) })
}

func (m *member) commitPeriodically(ctx context.Context) {
	for _, sub := range m.subs {
		sub.stats.sample()
	}
	if !m.o.manualCommit {
		_ = m.commitAll(ctx) // failures are logged, and repeated at the next interval
	}
}
