package kafka

import (
	"context"
	"errors"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/upstream/forward"
)

// This file answers the core's questions about losses.

const (
	// inspectionInterval also keeps one connection open. A broker closes those that are idle for ten minutes.
	inspectionInterval = 4 * time.Minute
	// flushTime is how long after an acknowledgement a partition is checked whenever a broker may have lost records.
	// Brokers leave flushing to the kernel. An older loss shows in the cursors, or at the partition's next record.
	flushTime = 15 * time.Minute
)

// Questions implements forward.Auditor.
func (d *Driver) Questions() forward.Questions {
	return forward.Questions{
		Inspect: d.inspect, FindCursor: d.findCursor, ReadEnd: d.readEnd, Parallel: 16,
		NextInspection: func(last, _ time.Time) time.Time { return last.Add(inspectionInterval) },
		Doubts: func(log forward.LogID, t *forward.Tail) bool {
			return d.unchecked(log, t) && t.CheckedAt.Sub(t.AckedAt) < flushTime
		},
		Cluster: func(ctx context.Context) (forward.ClusterID, error) {
			_, err := d.cluster.refresh(ctx, "", false)
			return d.clusterID(), err
		},
	}
}

// inspect puts in doubt all that brokers have said, because one may have restarted without a connection to this edge.
func (d *Driver) inspect(ctx context.Context) {
	d.cluster.breaks.Add(1)
	if stored := d.Stats().Stored; stored != d.storedAtRetry && d.fallback.Load() != nil {
		d.storedAtRetry = stored
		d.retryTransactions(ctx)
	}
}

func (d *Driver) findCursor(ctx context.Context, q *forward.CursorQuery) (read forward.ReadCursor, _ error) {
	if q.Site.Broker != siteName || !d.transactional() {
		return nil, nil
	}
	table, err := d.table(ctx)
	if d.forbidden(ctx, err) != nil { // the next batch falls back
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	name, s := d.nameOf(q.Note), d.source(q.Note.Source)
	cursor, _ := table.get(name)
	inDoubt := q.Unchecked || cursor.next < q.Landed || s.unconfirmed(d.cluster.pool) // it may only lack its marker yet
	if inDoubt && q.Site.Continues(d.site.Cluster, siteName, &forward.Cursor{Store: table.store, Cursor: name}) {
		read = func() (forward.Cursor, error) {
			c, err := d.open(ctx, s, q.Note)
			if d.forbidden(ctx, err) != nil {
				err = forward.ErrNoCursor
			}
			return c, err
		}
	}
	return read, nil
}

// table returns the cursors. After their partition has lost records, it first checks all others.
func (d *Driver) table(ctx context.Context) (*cursorTable, error) {
	table, err := d.cursors.current(ctx, d.Ledger().Edge())
	if err == nil && d.lastTable.Load() != table {
		d.checkAllPartitions(ctx)
		d.lastTable.Store(table)
	}
	return table, err
}

// checkAllPartitions follows a loss, so that the resend begins with the first lost message. A partition that fails
// is checked again before its next record.
func (d *Driver) checkAllPartitions(ctx context.Context) {
	_ = d.CheckLogs(ctx, d.Ledger().Tails().Select(d.unchecked))
	d.AuditNow()
}

func (d *Driver) clusterID() forward.ClusterID {
	return forward.ClusterID{URL: uint32(d.site.Cluster), ID: crc32.ChecksumIEEE([]byte(d.cluster.clusterID()))}
}

func (d *Driver) logOf(p partition) forward.LogID { return d.clusterID().Partition(p.topic, p.index) }

// unchecked reports whether a broker may have lost records since it has stated the end of a partition.
func (d *Driver) unchecked(log forward.LogID, t *forward.Tail) bool {
	return log.Destination == uint32(d.site.Cluster) && t.End > 0 && t.Epoch != d.cluster.breaks.Load()
}

func (d *Driver) readEnd(ctx context.Context, log forward.LogID, known *forward.Tail) (stated forward.LogEnd, err error) {
	stated.Epoch = d.cluster.breaks.Load()
	stated.End, err = d.cluster.offset(ctx, partition{log.Queue.Topic, log.Queue.QueueID}, latest)
	switch _, missing := errors.AsType[*missingError](err); {
	case errors.Is(err, errNoPartition): // the topic has been created again, with fewer
		stated.End, err = 0, nil
	case missing, hasCode(err, kerr.TopicAuthorizationFailed):
		// A deleted or denied topic is its operator's decision. If it returns, its next record shows the loss.
		stated.End, err = known.End, nil
	}
	return stated, err
}
