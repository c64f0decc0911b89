package retention

import (
	"cmp"
	"fmt"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment"
)

// The functions in this file are called with Manager.mu held.

// retireOldest takes the oldest segment out of the log, or returns ErrFull and why it must stay.
func (m *Manager) retireOldest() error {
	m.agreeOnUnread()
	if files := m.retained.Files(); len(files) > 0 && m.o.Core && !m.keepsUnread() && !m.deferred.Load() {
		return m.dropRetained(files[0])
	}
	seg, err := m.checkpointedOldest()
	if err != nil {
		return err
	}
	if m.keepsUnread() {
		if why := m.retainedBy(seg); why != "" {
			return m.fullError(why)
		}
	}
	if err := m.releaseFromHooks(seg); err != nil {
		return err
	}
	return m.retire(seg)
}

// dropRetained deletes the oldest file that a core has retained before it began to delete unread messages.
func (m *Manager) dropRetained(f held.File) error {
	if err := m.queues.RaiseMins(consumequeue.Deletion{To: f.To}, nil); err != nil {
		return err
	}
	defer m.dir.SpaceCheck.Notify()
	return m.writeRetained(held.File{From: f.From, To: f.To}, nil)
}

// checkpointedOldest returns the oldest segment once the queues durably have its entries, and its readers are known.
func (m *Manager) checkpointedOldest() (*segment.Segment, error) {
	segs := m.segments.Segments()
	if len(segs) < 2 {
		why := "only the segment being written to is left"
		if m.retained.Bytes() > 0 {
			why = cmp.Or(m.cursorWithin(0, m.log.Base()), why)
		}
		return nil, m.fullError(why)
	}
	if m.deferred.Load() {
		return nil, m.fullError("nothing is deleted until the start is complete")
	}
	seg := segs[0]
	if m.follower() && !m.leaderDeleted(seg.End()) {
		return nil, m.fullError("the leader still has the oldest segment")
	}
	if seg.End() > m.checkpoints.Offset() {
		if err := m.checkpoints.CatchUp(); err != nil {
			return nil, m.fullError("the oldest segment cannot be flushed and dispatched: " + err.Error())
		}
	}
	if seg.End() > m.checkpoints.Offset() {
		return nil, m.fullError("the oldest segment is not committed and dispatched yet")
	}
	if !m.knowsReaders(seg.End()) {
		return nil, m.fullError("the readers of the oldest segment are not known yet")
	}
	return seg, nil
}

// releaseFromHooks returns nil once no hook needs a segment and the copies that they appended are
// durable. It never waits for a replica, because the append lock may be held.
func (m *Manager) releaseFromHooks(seg *segment.Segment) error {
	copiesEnd, err := m.hooks.ask(seg.End())
	if err != nil {
		return m.fullError(err.Error())
	}
	if err := m.log.Flusher.FlushNow(copiesEnd); err != nil {
		return m.fullError("the copies of its messages cannot be flushed: " + err.Error())
	}
	if m.log.Durable() < copiesEnd {
		return m.fullError("the copies of its messages are not committed yet")
	}
	return nil
}

// retire takes seg, the oldest segment, out of the log.
func (m *Manager) retire(seg *segment.Segment) error {
	if m.log.CompleteFrom() < seg.End() && len(m.retained.Files()) > 0 {
		// First, or a new cursor could start among the retained records and run into the deleted ones.
		if err := m.raiseMins(seg.Base(), seg.End()); err != nil {
			m.logger.Error("cannot raise the queues' minimum offsets", "err", err)
		}
		delete(m.compactor.tally.bytes, seg.Base())
	}
	if err := m.log.RetireFirst(); err != nil {
		m.logger.Error("cannot delete a segment", "segment", segment.FileName(seg.Base()), "err", err)
		return err
	}
	delete(m.lastStoreTimes, seg.Base())
	m.retired.Add(1)
	m.queues.Progress().Notify() // the key index drops its old files
	m.dir.SpaceCheck.Notify()
	m.logger.Info("segment deleted", "segment", segment.FileName(seg.Base()), "log begins at", seg.End())
	return nil
}

// raiseMins makes the queues drop their unneeded messages in a range of the log, and with them all earlier ones.
func (m *Manager) raiseMins(from, to int64) error {
	return m.queues.RaiseMins(consumequeue.Deletion{From: from, To: to, Floors: m.floors()}, m.compactor.tally.release)
}

// retainedBy describes a reader that needs an uncopied message up to the end of seg, or returns "".
func (m *Manager) retainedBy(seg *segment.Segment) string {
	return m.cursorWithin(m.log.CompleteFrom(), seg.End())
}

// cursorWithin describes a cursor or consumer that needs a message with a log offset in [from, to), or returns "".
func (m *Manager) cursorWithin(from, to int64) string {
	for _, c := range m.queues.Cursors().Retaining() {
		at, q := c.RetainsFrom(), c.Queue()
		oldest := q.Min()
		if m.follower() || c.Offset() < oldest { // the leader may not hide them, or the cursor has stayed for them
			oldest = q.StoredMin()
		}
		if m.hasWithin(q, max(at, oldest), from, to) {
			return fmt.Sprintf("cursor %q on %s queue %d is at offset %d of %d", c.Name(), q.Topic(), q.ID(), at, q.DispatchedMax())
		}
	}
	for q, at := range m.needs.floors {
		if m.hasWithin(q, max(at, q.Min()), from, to) {
			return fmt.Sprintf("%s queue %d is unread from offset %d of %d", q.Topic(), q.ID(), max(at, q.Min()), q.DispatchedMax())
		}
	}
	return ""
}

// hasWithin reports whether a queue may have a message, at or after an offset, whose log offset is in [from, to).
func (m *Manager) hasWithin(q *consumequeue.Queue, at, from, to int64) bool {
	first, err := m.queues.FirstAtOrAfter(q, at, from)
	if err == nil && first >= q.DispatchedMax() {
		return false
	}
	e, entryErr := m.queues.EntryAt(q, first)
	return err != nil || entryErr != nil || from <= e.LogOffset && e.LogOffset < to
}
