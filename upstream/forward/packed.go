package forward

import (
	"encoding/binary"
	"unique"
)

// A packed holds stateValues, except for the topic, in a fraction of their size. A field that this
// file does not name is kept too, in the shared part. That only costs memory if it differs between sources.
type packed struct {
	shared unique.Handle[stateValues] // the fields that repeat between sources
	own    string                     // as varints the queue, the target queue, inFlight and ownNumbers; then ownStrings, each after its length
}

func (v *stateValues) ownNumbers() [22]*int64 {
	return [...]*int64{
		&v.First, &v.Sent, &v.Acked, &v.Fingerprint, &v.LostFrom, &v.LostTo, &v.ReplayedTo, &v.AckedAt, &v.Landed, &v.Site.First,
		&v.PreviousSite.Landed, &v.PreviousSite.LeftAt, &v.PreviousSite.Site.First, &v.AckedBelow, &v.ReturnedAt,
		&v.savedSent, &v.savedHash, &v.inherited, &v.reportedFrom, &v.reportedTo, &v.Ticket, &v.Next,
	}
}

func (v *stateValues) ownStrings() [3]*string {
	return [...]*string{&v.Site.Cursor, &v.Offsets, &v.Stream}
}

// sameTopic replaces a target topic that equals the source topic. It is not a valid name.
const sameTopic = "="

func pack(v stateValues) packed { return packed{}.with(v) }

// with returns v packed. It keeps the shared part of p if that still applies, which spares a look-up by hash.
func (p packed) with(v stateValues) packed {
	if v.Sent <= v.Acked { // no outcome is unknown
		v.since = Stamp{}
	}
	own := binary.AppendVarint(make([]byte, 0, 256), int64(v.Source.Queue))
	own = binary.AppendVarint(own, int64(v.Target.QueueID))
	own, v.inFlight = binary.AppendVarint(own, int64(v.inFlight)), 0
	for _, field := range v.ownNumbers() {
		own, *field = binary.AppendVarint(own, *field), 0
	}
	for _, field := range v.ownStrings() {
		own = binary.AppendVarint(own, int64(len(*field)))
		own, *field = append(own, *field...), ""
	}
	if v.Target.Topic == v.Source.Topic {
		v.Target.Topic = sameTopic
	}
	v.Source.Topic, v.Source.Queue, v.Target.QueueID = "", 0, 0
	if p == (packed{}) || p.shared.Value() != v {
		p.shared = unique.Make(v)
	}
	return packed{p.shared, string(own)}
}

func (p packed) unpack(topic string) stateValues {
	v := p.shared.Value()
	queue, rest := cutVarint(p.own)
	targetQueue, rest := cutVarint(rest)
	inFlight, rest := cutVarint(rest)
	v.inFlight = int32(inFlight)
	for _, field := range v.ownNumbers() {
		*field, rest = cutVarint(rest)
	}
	for _, field := range v.ownStrings() {
		size, text := cutVarint(rest)
		*field, rest = text[:size], text[size:]
	}
	v.Source.Topic, v.Source.Queue, v.Target.QueueID = topic, int(queue), int32(targetQueue)
	if v.Target.Topic == sameTopic {
		v.Target.Topic = topic
	}
	return v
}

// isOf reports whether the values are those of a source, given that they are of its topic.
func (p packed) isOf(source Source) bool {
	queue, _ := cutVarint(p.own)
	return int(queue) == source.Queue && p.shared.Value().Source == Source{Track: source.Track, For: source.For}
}

func cutVarint(s string) (value int64, rest string) {
	value, size := binary.Varint([]byte(s[:min(len(s), binary.MaxVarintLen64)]))
	return value, s[size:]
}
