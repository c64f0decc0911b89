package forward

import (
	"slices"
	"time"
)

// This file decides whether a message that goes to a DedupID receiver again may be stored twice.

// A Stamp is a moment by a receiver's own sequences and clock, which go on while this host is suspended.
// A zero field is unknown.
type Stamp struct {
	Sequence uint64 // later messages get a higher one
	Time     int64  // in Unix milliseconds
	Process  uint64 // changes when the receiver restarts
}

// A Recall says which ids a receiver remembers. The zero value promises none.
type Recall struct {
	Now    Stamp
	Window time.Duration // how long it remembers an id
	// KeptFrom is a sequence from which it still holds every message, or 0. A restart forgets the ids of the others.
	KeptFrom uint64
}

// Covers reports whether the receiver remembers the id of each message that it has stored since a moment.
func (r Recall) Covers(since Stamp) bool {
	return since.Time != 0 && r.Now.Time-since.Time < r.Window.Milliseconds() && r.survives(since)
}

// survives reports whether no restart has cost the id of a message that was stored since a moment.
func (r Recall) survives(since Stamp) bool {
	return since.Process != 0 && since.Process == r.Now.Process || r.Holds(since.Sequence)
}

// Holds reports whether the receiver still has every message that it has stored after a sequence.
func (r Recall) Holds(after uint64) bool { return r.KeptFrom != 0 && r.KeptFrom <= after+1 }

// A Doubt describes the messages that an earlier attempt may have stored. A driver that can read the receiver
// looks for them before it sends; see Slot.Found.
type Doubt struct {
	To    int64 // offset after the last of them; 0 if there is none, or all have been reported
	Since Stamp // before any of them was stored; zero if the sidecar has restarted meanwhile
}

// Doubt returns the doubt about the messages from an offset on.
func (s *State) Doubt(from int64) Doubt {
	if s.Sent <= max(from, s.reportedTo) {
		return Doubt{}
	}
	return Doubt{To: s.Sent, Since: s.since}
}

// Includes reports whether the outcome of a message's earlier attempt is in doubt.
func (d Doubt) Includes(s *Slot) bool { return s.Offset < d.To && s.inDoubt() }

// Found records that the receiver holds the message at a sequence, so that it is not sent.
func (s *Slot) Found(sequence uint64, tracked bool) {
	s.Status, s.Sequence, s.Tracked, s.Remembered = Duplicate, sequence, tracked, true
}

// checkDoubt reports the messages that may be stored twice because the receiver no longer remembered their ids.
func (t *Transfer) checkDoubt(r *request, response *Response) {
	st, slots := t.State, r.slots
	if st.since.Time == 0 && response.Since.Time != 0 {
		st.since = response.Since
	}
	if i := slices.IndexFunc(slots, Slot.MayBeSecondCopy); i >= 0 && slots[i].Offset < st.Sent {
		from, remembered := slots[i].Offset, response.Recall.Covers(st.since)
		idChanged := max(from, response.NewIDsFrom) < response.NewIDsTo
		// A receiver that remembers an older message remembers all later ones that it has.
		followsDuplicate := i > 0 && slots[i-1].Status == Duplicate && !slots[i-1].Remembered &&
			response.Recall.survives(Stamp{Sequence: slots[i-1].Sequence, Process: st.since.Process})
		switch {
		case idChanged, !remembered && (!followsDuplicate || slots[i].Status != Stored):
			st.ReportDuplicates(from, CauseWindow)
		case slots[i].Status == Stored && (followsDuplicate || from < st.inherited): // earlier attempts ended here
			st.keepPublished()
			st.endDoubt(from, r.caps.Now)
		}
	}
	if end := slots[len(slots)-1].Offset + 1; response.NoneLater && end < st.Sent && t.Accepted(slots) == len(slots) {
		st.endDoubt(end, r.caps.Now)
	}
	if st.Sent <= slots[0].Offset && !st.failed {
		st.since = r.caps.Now
	}
	st.since.Sequence = min(st.since.Sequence, r.caps.Now.Sequence) // a receiver that has lost messages reuses sequences
}

// endDoubt records that no message from an offset on was stored before now. Requests that are still in the network may yet be.
func (s *State) endDoubt(from int64, now Stamp) {
	s.LateTo = max(s.LateTo, s.Sent)
	s.Sent, s.inherited, s.since = from, 0, now
}

// ResentTo returns the offset before which messages may have been sent to a DedupID receiver.
func (s *State) ResentTo() int64 { return max(s.Sent, DecodePosition(s.Stream).Published) }

// keepPublished raises the position's high-water mark to Sent.
func (s *State) keepPublished() {
	p := DecodePosition(s.Stream)
	p.Published = max(p.Published, s.Sent)
	s.Stream = p.Encode()
}
