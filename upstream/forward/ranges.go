package forward

import (
	"slices"
	"time"
)

// A Range is a run of offsets that is not known to be upstream exactly once.
type Range struct {
	Source Source    `json:"source"`
	From   int64     `json:"from"` // first queue offset
	To     int64     `json:"to"`   // after the last one
	Cause  Cause     `json:"cause"`
	At     time.Time `json:"at"` // when it was noticed
	// Unresolved marks a possible loss that was neither repaired by sending again nor dismissed.
	Unresolved bool `json:"unresolved,omitempty"`
	// Unreceived is only for CauseNoSubscriber.
	Unreceived Unreceived `json:"unreceived,omitzero"`
}

// Countable reports whether each number in the range is a message. A track that numbers its messages itself skips
// numbers between its batches, and a loss can span several.
func (r *Range) Countable() bool { return r.Source.Spooled() || r.Cause != CauseUpstreamLost }

// Messages returns how many the range has, or the lower bound 1 if it is not countable.
func (r *Range) Messages() int64 {
	if !r.Countable() {
		return 1
	}
	return r.To - r.From
}

// A Cause says why a Range is reported.
type Cause string

// The causes. With all but the last four, messages may be upstream twice.
const (
	CauseUnanswered   Cause = "unanswered"    // sent again after an unknown outcome
	CauseRestart      Cause = "restart"       // may have been sent before the sidecar started
	CauseWindow       Cause = "window"        // sent again when JetStream may have forgotten their ids
	CauseRerouted     Cause = "rerouted"      // the broker that may have them could not be asked
	CauseNewEpoch     Cause = "new-epoch"     // the spool is not the one that the broker knew
	CauseFailover     Cause = "failover"      // sent to another upstream after this one may have stored them
	CauseReplay       Cause = "replay"        // sent again by an operator, or with lost messages among them
	CauseSkipped      Cause = "skipped"       // made a dead letter by an operator after an unknown outcome
	CauseUpstreamLost Cause = "upstream-lost" // acknowledged, and the broker no longer knows of it
	CauseNotDurable   Cause = "not-durable"   // stored, but not flushed or not replicated
	CauseNoSubscriber Cause = "no-subscriber" // acknowledged, and dropped because nobody subscribes
	CauseReordered    Cause = "reordered"     // stored out of order
)

// MaxRanges is the number of ranges that a ledger keeps. The log has them all.
const MaxRanges = 256

// Report records a range durably. It ignores an empty one.
func (l *Ledger) Report(source Source, from, to int64, cause Cause) {
	l.reportRange(Range{Source: source, From: from, To: to, Cause: cause, Unresolved: cause == CauseUpstreamLost || cause == CauseNotDurable})
}

func (l *Ledger) reportRange(r Range) {
	if r.From >= r.To {
		return
	}
	r.At = time.Now()
	if !l.addRange(r) {
		l.o.Logger.Warn(r.consequence(), "topic", r.Source.Topic, "queue", r.Source.Queue, "track", r.Source.Track,
			"from", r.From, "to", r.To, "cause", r.Cause)
	}
	l.table.flush()
}

func (r *Range) consequence() string {
	switch {
	case r.Cause == CauseNotDurable:
		return "the upstream has not flushed or replicated messages and may lose them"
	case r.Cause == CauseNoSubscriber:
		return "the upstream drops messages because nobody subscribes to them"
	case r.Cause == CauseSkipped:
		return "a skipped message may be upstream already, so a replay may duplicate it"
	case r.Unresolved:
		return "the upstream has lost messages that are not sent again automatically"
	case r.Cause == CauseUpstreamLost:
		return "the upstream has lost messages; sending them again"
	case r.Cause == CauseReordered:
		return "messages are upstream out of order"
	}
	return "messages may be upstream twice"
}

// addRange leaves r for the next save, or reports that it has extended an unresolved range instead. A full log drops its
// oldest resolved range.
func (l *Ledger) addRange(r Range) (extended bool) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	s := l.section
	l.table.markDueLocked(rowID{section: s})
	switch r.Cause {
	case CauseNotDurable: // a broker without its slave says so for each request
		for i := range s.ranges {
			if old := &s.ranges[i]; old.Unresolved && old.Source == r.Source && old.Cause == r.Cause && old.From <= r.From && r.From <= old.To {
				old.To = max(old.To, r.To)
				return true
			}
		}
	case CauseUpstreamLost, CauseNoSubscriber, CauseReordered:
	default:
		s.duplicates += uint64(r.To - r.From)
	}
	s.ranges = append(s.ranges, r)
	if len(s.ranges) > MaxRanges {
		oldest := max(slices.IndexFunc(s.ranges, func(r Range) bool { return !r.Unresolved }), 0)
		s.ranges = slices.Delete(s.ranges, oldest, oldest+1)
	}
	return false
}

// Dismiss marks all unresolved ranges as resolved, and returns the number of messages in them.
func (l *Ledger) Dismiss() (messages int64) {
	return l.resolve(func(Range) bool { return true })
}

func (l *Ledger) resolve(chosen func(Range) bool) (messages int64) {
	s := l.section
	l.table.mu.Lock()
	for i := range s.ranges {
		if r := &s.ranges[i]; r.Unresolved && chosen(*r) {
			r.Unresolved = false
			l.table.markDueLocked(rowID{section: s})
			messages += r.Messages()
		}
	}
	l.table.mu.Unlock()
	l.table.flush()
	return messages
}

// withRanges adds the ledger's ranges to the statistics of a sender.
func (l *Ledger) withRanges(s Stats) Stats {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	s.Uncertain, s.Ranges = l.section.duplicates, slices.Clone(l.section.ranges)
	return s
}
