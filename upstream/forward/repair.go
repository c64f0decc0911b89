package forward

import (
	"cmp"
	"slices"
)

// This file has the calls by which a forwarder tells a Ledger that it no longer sends a source in
// sequence. No batch of the source may be in flight during any of them but Skip.

// OnLoss sets the handler that is told when the upstream has lost acknowledged messages of a source,
// and calls it for losses that are still unhandled. The handler must not block or call the ledger.
// Batches of the source then fail with ErrRestart until Resend is called. Without a handler, a loss
// is only reported.
func (l *Ledger) OnLoss(handler func(Source)) {
	l.onLoss.Store(&handler)
	for s := range l.allStates() {
		if n := s.snapshot(); n.LostTo > 0 {
			handler(n.Source)
		}
	}
}

// UseHistory gives the ledger a way to find losses that its notes are too old to show, as they are after a
// crash. firstSettled returns the first offset in [from, to) that the caller has passed as acknowledged for
// the source. It may ask the ledgers about other sources only.
func (l *Ledger) UseHistory(firstSettled func(source Source, from, to int64) (offset int64, found bool)) {
	l.firstSettled.Store(&firstSettled)
}

// Skip records that the caller may pass messages of a source that the upstream has not acknowledged, so that the history
// does not take them for lost. from is the first offset that the caller has not passed. The record is saved with the
// positions, and lasts until the next acknowledgement. Later batches may be in flight.
func (l *Ledger) Skip(source Source, from int64) {
	l.WithState(source, func(s *State) {
		if s.Site.Broker != "" || s.Offsets != "" { // the history is not asked about other receivers
			s.AckedBelow = cmp.Or(s.AckedBelow, max(from, s.Acked)+1)
		}
	})
}

// Resend records that the caller has durably gone back to offset from to repair a loss. Lost messages
// before from are reported as unresolved.
func (l *Ledger) Resend(source Source, from int64) {
	l.WithState(source, func(s *State) {
		if s.LostTo == 0 {
			return
		}
		l.Report(source, s.LostFrom, min(from, s.LostTo), CauseUpstreamLost)
		l.reportRange(Range{Source: source, From: max(from, s.LostFrom), To: s.LostTo, Cause: CauseUpstreamLost})
		if s.LostElsewhere && from < s.LostTo {
			s.renew(s.LostTo, CauseReplay)
			s.First = from
		}
		s.LostFrom, s.LostTo, s.LostElsewhere = 0, 0, false
		s.Sent, s.inherited, s.reportedTo = s.Acked, 0, 0
		s.save(0)
	})
}

// Replay records that the caller has durably gone back to offset from, and that the upstream must not
// discard what follows as duplicates. It resolves the ranges that the replay covers.
func (l *Ledger) Replay(source Source, from int64) {
	overtaken, _ := l.Note(Source{Topic: source.Topic, Queue: source.Queue, Track: 1, For: source.For})
	l.WithState(source, func(s *State) {
		sent := max(s.Acked, s.Sent)
		to := max(sent, s.ReplayedTo, overtaken.Acked, overtaken.Sent)
		if sent > from {
			lostFrom, lostTo, elsewhere := s.LostFrom, s.LostTo, s.LostElsewhere
			s.renew(from, CauseReplay)
			s.LostFrom, s.LostTo, s.LostElsewhere = lostFrom, lostTo, elsewhere
		}
		if to > from {
			s.ReplayedTo = to
			s.save(0)
		}
	})
	l.ResolveFrom(source, from)
}

// Repeat records that the messages of a source go again from an offset on, as part of another source. It
// reports them as duplicates and resolves the ranges that they cover.
func (l *Ledger) Repeat(source Source, from int64) {
	l.WithState(source, func(s *State) { l.Report(source, max(from, s.First), max(s.Acked, s.Sent), CauseReplay) })
	l.ResolveFrom(source, from)
}

// Rewinding records that the caller is about to go back from offset to. It reports the messages after from that it
// had passed without sending them as part of this source: another upstream may have them.
func (l *Ledger) Rewinding(source Source, from, to int64) {
	l.WithState(source, func(s *State) { from = max(from, s.Acked, s.Sent, s.LostTo) })
	l.Report(source, from, to, CauseReplay)
}

// ResolveFrom resolves the ranges of a source that a durable replay from an offset on covers.
func (l *Ledger) ResolveFrom(source Source, from int64) {
	l.resolve(func(r Range) bool { return r.Source == source && r.From >= from })
}

// Divert records that the messages of a source go to another upstream from an offset on. Those that
// this upstream may have received already are reported.
func (l *Ledger) Divert(source Source, from int64) {
	l.Skip(source, from)
	l.WithState(source, func(s *State) { s.ReportDuplicates(from, CauseFailover) })
}

// Inherit durably copies the state of the chosen sources, with their ranges, from the ledger of
// the upstream that this one replaces. A broker then continues their cursors under the old name.
func (l *Ledger) Inherit(old *Ledger, chosen func(Source) bool) {
	for from := range old.allStates() {
		from.lock()
		from.applyCuts(0)
		n, inherited, reportedTo, since := from.Note, from.inherited, from.reportedTo, from.since
		from.unlock()
		if !chosen(n.Source) {
			continue
		}
		n.Alias = cmp.Or(n.Alias, old.o.Upstream)
		l.targets.restore(&n)
		l.restoreProof(&n)
		l.restoreFork(&n)
		s := l.State(n.Source, n.First)
		s.lock()
		s.dropMemory()
		s.Note, s.session = n, session{inFlight: s.inFlight}
		s.inherited, s.reportedTo, s.since = inherited, reportedTo, since
		l.tails.join(s)
		s.stage(0)
		s.unlock()
	}
	l.handovers.Add(1)
	l.table.flush()
	if handler := l.onLoss.Load(); handler != nil {
		l.OnLoss(*handler)
	}
	known := l.withRanges(Stats{}).Ranges
	for _, r := range old.withRanges(Stats{}).Ranges {
		if chosen(r.Source) && !slices.Contains(known, r) {
			l.addRange(r)
		}
	}
	l.table.flush()
}

// Retire durably resets the chosen sources after another ledger has inherited them. If the name is
// used again, it gets cursors of its own.
func (l *Ledger) Retire(chosen func(Source) bool) {
	epoch := NewEpoch()
	for s := range l.allStates() {
		s.lock()
		if chosen(s.Source) {
			s.dropMemory()
			s.dropPartitions()
			s.Note = Note{Source: s.Source, Epoch: epoch, Renewed: true, First: s.Sent}
			s.inherited, s.reportedTo, s.session = 0, 0, session{inFlight: s.inFlight}
			s.stage(0)
		}
		s.unlock()
	}
	l.table.flush()
	l.resolve(func(r Range) bool { return chosen(r.Source) })
}

// WithState calls f with the locked state of a source, if it has one.
func (l *Ledger) WithState(source Source, f func(*State)) {
	if s := l.lookup(source); s != nil {
		s.lock()
		defer s.unlock()
		f(s)
	}
}
