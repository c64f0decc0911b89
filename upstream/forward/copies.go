package forward

import "time"

// This file serves a driver that cannot compare its cursor with the spool after a fork (fork.go), but can look for the messages
// themselves; see State.FindsCopies.

// ForkedAt returns when a source with State.FindsCopies last met a cursor that another history of the spool has moved, in
// Unix milliseconds, or 0. A restored broker gets the messages of that history again from its edges, in any queue and at any offset.
func (t *Transfer) ForkedAt() int64 { return t.State.ledger.forkedAt.Load() }

// FormerStores returns LedgerOptions.EdgePrefix if a cursor that has just been opened is the upstream's first in its store, and
// else "". The cursors of such ids there show that the spool was lost, or restored from before it had an id. The driver then calls NoteFork.
func (t *Transfer) FormerStores(c *Cursor) (edgePrefix string) {
	if l := t.State.ledger; c.Next == 0 && !l.HasUsed(c.Store) {
		return l.o.EdgePrefix
	}
	return ""
}

// NoteFork sets the time for Transfer.ForkedAt, which is saved before the next request.
func (s *State) NoteFork() {
	s.ForkedAt = time.Now().UnixMilli()
	s.ledger.forkedAt.Store(s.ForkedAt)
}

func (l *Ledger) restoreFork(n *Note) { l.forkedAt.Store(max(l.forkedAt.Load(), n.ForkedAt)) }

// ReportCopies reports that another history of the spool may have delivered the messages in [from, to). It extends the
// range of an earlier call, so that a source keeps one for each fork.
func (t *Transfer) ReportCopies(from, to int64) {
	t.reportCopies(from, to, CauseNewEpoch, t.ForkedAt())
}

// ReportReplayed reports that replayed messages in [from, to) are stored without a look-up. It extends a range of the last hour.
func (t *Transfer) ReportReplayed(from, to int64) {
	t.reportCopies(from, to, CauseReplay, time.Now().Add(-time.Hour).UnixMilli())
}

// reportCopies extends a range that is not older than since, in Unix milliseconds, or adds one.
func (t *Transfer) reportCopies(from, to int64, cause Cause, since int64) {
	l := t.State.ledger
	if l.extendCopies(t.Source, from, to, cause, since) {
		l.table.flush()
	} else {
		l.Report(t.Source, from, to, cause)
	}
}

func (l *Ledger) extendCopies(source Source, from, to int64, cause Cause, since int64) (found bool) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	s := l.section
	for i := range s.ranges {
		if r := &s.ranges[i]; r.Source == source && r.Cause == cause && r.From <= from && r.At.UnixMilli() >= since {
			s.duplicates += uint64(max(to-r.To, 0))
			r.To = max(r.To, to)
			l.table.markDueLocked(rowID{section: s})
			return true
		}
	}
	return false
}
