package upstream

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// A streamPosition maps a source's queue offsets to the sequences of a JetStream stream, so that a
// loss in the stream can be traced back to offsets. It is kept in Note.Stream, encoded.
type streamPosition struct {
	destination uint32 // hash of the configuration that led to the stream; 0: there is no position
	stream      uint32 // hash of the stream's creation time; 0: unknown
	start       int64  // earlier messages went to another stream
	marks       []mark // oldest first

	// published is a high-water mark of Note.Sent, which is lowered at times.
	published int64
	// bareEnd is 0 while the source uses bare ids. Otherwise it is 1 + the offset from which it does not.
	bareEnd int64
	// bareSent is an offset from which no message was ever published with a bare id, if bareEnd is set.
	bareSent int64

	route route // of the last publish, whether or not it was acknowledged

	// former holds the positions in streams that the source has left, oldest first. They have only
	// destination, stream, start and marks.
	former []streamPosition
}

// A route holds hashes of what a stream needs to recognize a message that is sent again. The zero
// route is unknown.
type route struct {
	destination uint32 // as in streamPosition
	ids         uint32 // of the inputs of message ids
}

// A mark says that all messages before offset end are stored at or before a sequence. The last run
// of them have consecutive offsets and sequences, and are the source's newest in the stream.
type mark struct {
	end      int64
	sequence uint64
	run      uint64
}

// maxMarks bounds the marks of a source. A source that is alone in its stream needs only one.
const maxMarks = 16

// qualify makes the ids from an offset on qualified, and reports whether that is a change. No message
// from sent on has been published.
func (p *streamPosition) qualify(from, sent int64) (changed bool) {
	if p.bareEnd == 0 {
		p.bareSent = sent
	} else if p.bareEnd <= from+1 {
		return false
	}
	p.bareEnd = from + 1
	return true
}

// maxFormer bounds the former positions of a source.
const maxFormer = 4

// moveTo points the position at a destination that gets the messages from offset on. If the source
// has been there before, it continues that position.
func (p *streamPosition) moveTo(destination, stream uint32, offset int64) {
	next := streamPosition{stream: stream, start: offset}
	if i := slices.IndexFunc(p.former, func(f streamPosition) bool { return f.destination == destination }); i >= 0 {
		next = p.former[i]
		next.skipTo(offset)
		p.former = slices.Delete(p.former, i, i+1)
	}
	if len(p.marks) > 0 {
		p.former = append(p.former, streamPosition{destination: p.destination, stream: p.stream, start: p.start, marks: p.marks})
		p.former = p.former[max(len(p.former)-maxFormer, 0):]
	}
	p.destination, p.stream, p.start, p.marks = destination, next.stream, next.start, next.marks
}

// skipTo makes offset the next one, so that a loss of later messages does not repeat those that went
// to other streams meanwhile. The source may also have gone back.
func (p *streamPosition) skipTo(offset int64) {
	top := p.top()
	if top == 0 || offset <= p.start {
		p.start, p.marks = offset, nil
		return
	}
	p.marks = slices.DeleteFunc(p.marks, func(m mark) bool { return m.end > offset })
	if p.marks = append(p.marks, mark{end: offset, sequence: top}); len(p.marks) > maxMarks {
		p.thin()
	}
}

// all returns the position itself and its former ones.
func (p *streamPosition) all() []*streamPosition {
	all := []*streamPosition{p}
	for i := range p.former {
		all = append(all, &p.former[i])
	}
	return all
}

// top returns the highest sequence of the source, or 0.
func (p *streamPosition) top() uint64 {
	if len(p.marks) == 0 {
		return 0
	}
	return p.marks[len(p.marks)-1].sequence
}

// advance adds stored messages, which follow those that were added before.
func (p *streamPosition) advance(slots []slot) {
	var last mark
	if len(p.marks) > 0 {
		last = p.marks[len(p.marks)-1]
	}
	m := last
	for i := range slots {
		switch s := &slots[i]; {
		case !s.tracked, s.offset < m.end && s.sequence <= m.sequence:
		case s.outcome != storedNew || s.sequence <= m.sequence || s.offset < m.end:
			m = mark{end: max(m.end, s.offset+1), sequence: max(m.sequence, s.sequence)}
		case s.offset == m.end && s.sequence == m.sequence+1:
			m = mark{end: m.end + 1, sequence: s.sequence, run: m.run + 1}
		default:
			m = mark{end: s.offset + 1, sequence: s.sequence, run: 1}
		}
	}
	if m == last {
		return
	}
	if len(p.marks) > 0 && m.sequence-m.run <= last.sequence-last.run && (last.run > 0 || m.run == 0) { // m includes last
		p.marks = p.marks[:len(p.marks)-1]
	}
	if p.marks = append(p.marks, m); len(p.marks) > maxMarks {
		p.thin()
	}
}

// thin removes the mark that leaves the smallest gap in proportion to its age. The messages that are
// sent again after a loss then exceed the lost ones by a bounded factor.
func (p *streamPosition) thin() {
	best, least := 0, math.Inf(1)
	newest, previous := p.marks[len(p.marks)-1].end, p.start
	for i, m := range p.marks[:len(p.marks)-1] {
		next := p.marks[i+1].end
		if cost := float64(next-previous) / float64(newest-next+1); cost < least {
			best, least = i, cost
		}
		previous = m.end
	}
	p.marks = slices.Delete(p.marks, best, best+1)
}

// truncate forgets the sequences above intact. It returns the offset from which messages may be lost.
func (p *streamPosition) truncate(intact uint64) (from int64) {
	for len(p.marks) > 0 {
		m := &p.marks[len(p.marks)-1]
		if m.sequence <= intact {
			return m.end
		}
		if lost := m.sequence - intact; lost < m.run {
			*m = mark{end: m.end - int64(lost), sequence: intact, run: m.run - lost}
			return m.end
		}
		p.marks = p.marks[:len(p.marks)-1]
	}
	return p.start
}

// encode returns the position as base64 of varints. Marks are differences from their predecessor.
// Each former position follows after a comma.
func (p *streamPosition) encode() string {
	raw := make([]byte, 0, 192)
	for _, n := range [...]uint64{
		uint64(p.destination), uint64(p.stream), uint64(p.start), uint64(p.published), uint64(p.bareEnd),
		uint64(p.route.destination), uint64(p.route.ids), uint64(p.bareSent),
	} {
		raw = binary.AppendUvarint(raw, n)
	}
	previous := mark{end: p.start}
	for _, m := range p.marks {
		raw = binary.AppendUvarint(raw, uint64(m.end-previous.end))
		raw = binary.AppendUvarint(raw, m.sequence-previous.sequence)
		raw = binary.AppendUvarint(raw, m.run)
		previous = m
	}
	text := base64.RawStdEncoding.EncodeToString(raw)
	for i := range p.former {
		text += "," + p.former[i].encode()
	}
	return text
}

// decodePosition returns the zero position for an empty or malformed text.
func decodePosition(text string) streamPosition {
	text, rest, _ := strings.Cut(text, ",")
	p := decodeOnePosition(text)
	for rest != "" && len(p.former) < maxFormer {
		text, rest, _ = strings.Cut(rest, ",")
		p.former = append(p.former, decodeOnePosition(text))
	}
	return p
}

func decodeOnePosition(text string) streamPosition {
	const fixed, perMark = 8, 3
	raw, err := base64.RawStdEncoding.DecodeString(text)
	if err != nil {
		return streamPosition{}
	}
	numbers := make([]uint64, 0, fixed+perMark*maxMarks)
	for len(raw) > 0 {
		n, size := binary.Uvarint(raw)
		if size <= 0 || len(numbers) == cap(numbers) {
			return streamPosition{}
		}
		numbers, raw = append(numbers, n), raw[size:]
	}
	if len(numbers) < fixed || (len(numbers)-fixed)%perMark != 0 {
		return streamPosition{}
	}
	p := streamPosition{
		destination: uint32(numbers[0]), stream: uint32(numbers[1]),
		start: int64(numbers[2]), published: int64(numbers[3]), bareEnd: int64(numbers[4]),
		route: route{destination: uint32(numbers[5]), ids: uint32(numbers[6])}, bareSent: int64(numbers[7]),
	}
	m := mark{end: p.start}
	for rest := numbers[fixed:]; len(rest) > 0; rest = rest[perMark:] {
		if m = (mark{end: m.end + int64(rest[0]), sequence: m.sequence + rest[1], run: rest[2]}); m.run > m.sequence {
			return streamPosition{}
		}
		p.marks = append(p.marks, m)
	}
	return p
}
