package forward

import "slices"

// Unreceived describes the messages of a Range that the upstream has acknowledged and dropped for lack of a subscriber.
// Subscribers may have got the others.
type Unreceived struct {
	Messages int64  `json:"messages"`
	Topic    string `json:"topic"`  // of the first one, at the upstream
	Stored   int64  `json:"stored"` // when the spool stored the oldest, in Unix milliseconds
}

// Add includes more messages.
func (u *Unreceived) Add(more Unreceived) {
	if u.Messages == 0 {
		u.Topic, u.Stored = more.Topic, more.Stored
	}
	u.Messages, u.Stored = u.Messages+more.Messages, min(u.Stored, more.Stored)
}

// ReportUnreceived records such a message. That can happen to all of them, so a source has one range, whose
// growth is saved with the positions: a power cut that undoes it also undoes the cursor. Once these ranges fill half
// of the log, the newest one counts the messages of all further sources.
func (l *Ledger) ReportUnreceived(source Source, offset int64, u Unreceived) {
	r := Range{Source: source, From: offset, To: offset + 1, Cause: CauseNoSubscriber, Unresolved: true, Unreceived: u}
	if !l.extendUnreceived(r) {
		l.reportRange(r)
	}
}

// AllReceived reports whether no range of ReportUnreceived is open, and so none can have unsaved growth.
func (l *Ledger) AllReceived() bool {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	return !slices.ContainsFunc(l.section.ranges, func(r Range) bool { return r.Unresolved && r.Unreceived.Messages > 0 })
}

func (l *Ledger) extendUnreceived(r Range) (extended bool) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	seen := 0
	for i := range l.section.ranges {
		old := &l.section.ranges[i]
		if !old.Unresolved || old.Unreceived.Messages == 0 {
			continue
		}
		seen++
		if old.Source == r.Source {
			old.From, old.To = min(old.From, r.From), max(old.To, r.To)
		} else if seen < MaxRanges/2 {
			continue
		}
		old.Unreceived.Add(r.Unreceived)
		l.table.deferred[rowID{section: l.section}] = true
		return true
	}
	return false
}
