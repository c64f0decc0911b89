package forward

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"unique"
	"weak"
)

// A stateRecord is what a Ledger keeps of one source: about a quarter of the size of a State.
// The State exists only while something refers to it. Each unlock packs it into the record,
// from which it is rebuilt after it has been collected. Records are guarded by Ledger.mu.
type stateRecord struct {
	live   weak.Pointer[State]
	shared unique.Handle[stateValues] // without the topic and the fields that differ between queues
	own    string                     // those fields; see packLocked
}

// ownNumbers returns the fields that usually differ between sources. Leaving one out only costs memory.
func (v *stateValues) ownNumbers() [20]*int64 {
	return [...]*int64{
		&v.First, &v.Sent, &v.Acked, &v.Fingerprint, &v.LostFrom, &v.LostTo, &v.ReplayedTo, &v.AckedAt, &v.Landed, &v.Site.First,
		&v.PreviousSite.Landed, &v.PreviousSite.LeftAt, &v.PreviousSite.Site.First, &v.AckedBelow,
		&v.savedSent, &v.inherited, &v.reportedFrom, &v.reportedTo, &v.Ticket, &v.Next,
	}
}

// sameTopic replaces a target topic that equals the source topic. It is not a valid name.
const sameTopic = "="

func (r *stateRecord) packLocked(v stateValues) {
	if v.Sent <= v.Acked { // no outcome is unknown
		v.since = Stamp{}
	}
	own := make([]byte, 0, 256)
	for _, n := range [...]int64{int64(v.Source.Queue), int64(v.Target.QueueID), int64(v.savedHash), int64(len(v.Site.Cursor)), int64(len(v.Offsets))} {
		own = binary.AppendVarint(own, n)
	}
	for _, field := range v.ownNumbers() {
		own, *field = binary.AppendVarint(own, *field), 0
	}
	own = append(append(append(own, v.Site.Cursor...), v.Offsets...), v.Stream...)
	if v.Target.Topic == v.Source.Topic {
		v.Target.Topic = sameTopic
	}
	v.Source.Topic, v.Source.Queue, v.Target.QueueID, v.savedHash, v.Site.Cursor, v.Offsets, v.Stream = "", 0, 0, 0, "", "", ""
	r.shared, r.own = unique.Make(v), string(own)
}

func (r *stateRecord) unpackLocked(topic string) stateValues {
	v := r.shared.Value()
	queue, rest := cutVarint(r.own)
	targetQueue, rest := cutVarint(rest)
	hash, rest := cutVarint(rest)
	cursorLen, rest := cutVarint(rest)
	offsetsLen, rest := cutVarint(rest)
	for _, field := range v.ownNumbers() {
		*field, rest = cutVarint(rest)
	}
	v.Source.Topic, v.Source.Queue, v.Target.QueueID, v.savedHash = topic, int(queue), int32(targetQueue), uint64(hash)
	v.Site.Cursor, v.Offsets, v.Stream = rest[:cursorLen], rest[cursorLen:][:offsetsLen], rest[cursorLen+offsetsLen:]
	if v.Target.Topic == sameTopic {
		v.Target.Topic = topic
	}
	return v
}

func cutVarint(s string) (value int64, rest string) {
	value, size := binary.Varint([]byte(s[:min(len(s), binary.MaxVarintLen64)]))
	return value, s[size:]
}

// addLocked adds the record of a source that has none.
func (l *Ledger) addLocked(v stateValues) *stateRecord {
	r := new(stateRecord)
	r.packLocked(v)
	l.states[v.Source.Topic] = append(l.states[v.Source.Topic], r)
	return r
}

// recordLocked returns nil for an unknown source.
func (l *Ledger) recordLocked(source Source) *stateRecord {
	for _, r := range l.states[source.Topic] {
		if queue, _ := cutVarint(r.own); int(queue) == source.Queue {
			if s := r.shared.Value().Source; s.Track == source.Track && s.For == source.For {
				return r
			}
		}
	}
	return nil
}

// stateLocked returns the one State of a record.
func (l *Ledger) stateLocked(topic string, r *stateRecord) *State {
	s := r.live.Value()
	if s == nil {
		s = &State{ledger: l, stateValues: r.unpackLocked(topic)}
		s.record, s.packed, s.kept = r, s.stateValues, s.positions()
		r.live = weak.Make(s)
	}
	return s
}

// AllStates yields the state of each source, unlocked and in no order.
func (l *Ledger) AllStates() iter.Seq[*State] {
	return func(yield func(*State) bool) {
		l.mu.Lock()
		topics := slices.AppendSeq(make([]string, 0, len(l.states)), maps.Keys(l.states))
		l.mu.Unlock()
		for _, topic := range topics {
			for i := 0; ; i++ {
				s := l.stateAt(topic, i)
				if s == nil {
					break
				} else if !yield(s) {
					return
				}
			}
		}
	}
}

// stateAt returns the state of a topic's ith source, or nil.
func (l *Ledger) stateAt(topic string, i int) *State {
	l.mu.Lock()
	defer l.mu.Unlock()
	if records := l.states[topic]; i < len(records) {
		return l.stateLocked(topic, records[i])
	}
	return nil
}
