package kafka

import (
	"context"
	"sync/atomic"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A source is what the driver keeps between the batches of one.
type source struct {
	commitEnds atomic.Uint64 // 1 + pool.ends before the last commit; 0 if last is empty

	// The core lets one batch, or one read of the cursor, use the rest at a time.
	producer
	table    *cursorTable // from which the State has its cursor; nil if the cursor must be opened
	last     lastCommit
	reported cursorRecord // of the last transaction whose outcome was lost

	probed     int64 // offset of the furthest probe that was sent outside a transaction
	batchBytes int   // of records for one partition; halved when a broker finds a batch too large
}

func (d *Driver) source(key forward.Source) *source {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sources[key] == nil {
		d.sources[key] = &source{batchBytes: maxProduceBytes}
	}
	return d.sources[key]
}

// nameOf returns the transactional id of a source.
func (d *Driver) nameOf(n *forward.Note) string {
	return namePrefix(d.Ledger().Edge()) + d.Ledger().SourceName(n)
}

// open fences the earlier requests of a source, and reads its cursor.
func (d *Driver) open(ctx context.Context, s *source, n *forward.Note) (forward.Cursor, error) {
	name := d.nameOf(n)
	if s.table = nil; s.name != name {
		s.producer, s.last = producer{name: name}, lastCommit{}
	}
	if err := s.askOutcome(ctx, d.cluster); err != nil {
		return forward.Cursor{}, err
	}
	alone, err := s.initialize(ctx, d.cluster, d.transactionMillis.Load())
	if err != nil {
		return forward.Cursor{}, err
	}
	var unconfirmed cursorRecord
	if s.unconfirmed(d.cluster.pool) {
		unconfirmed = s.last.cursor
	}
	table, err := d.cursors.final(ctx, d.Ledger().Edge(), name, alone, unconfirmed)
	if err == nil {
		if _, undecided := table.get(name); undecided.name != "" {
			err = d.writeMarkers(ctx, s, n, table, undecided)
		}
	}
	if err != nil {
		if !alone || s.open { // the next initialization could miss another producer
			s.distrust()
		}
		return forward.Cursor{}, err
	}
	r, _ := table.get(name)
	s.table, s.last = table, lastCommit{}
	s.commitEnds.Store(0)
	return forward.Cursor{Store: table.store, Cursor: name, Boot: table.boot, Ticket: 1, Next: r.next, Fingerprint: r.fingerprint}, nil
}
