package forward

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// A Position maps a source's queue offsets to the sequences of a JetStream stream, so that a
// loss in the stream can be traced back to offsets. It is kept in Note.Stream, encoded.
type Position struct {
	Destination uint32 // hash of the configuration that led to the stream; 0: there is no position
	Stream      uint32 // hash of the stream's creation time; 0: unknown
	Start       int64  // earlier messages went to another stream
	Marks       []Span // oldest first

	// Published is a high-water mark of Note.Sent, which is lowered at times. While it is above Note.Acked,
	// unacknowledged messages may be stored before acknowledged ones.
	Published int64
	// BareEnd is 0 while the source uses bare ids. Otherwise it is 1 + the offset from which it does not.
	BareEnd int64
	// BareSent is an offset from which no message was ever published with a bare id, if bareEnd is set.
	BareSent int64

	Route Route // of the last publish, whether or not it was acknowledged

	// former holds the positions in streams that the source has left, oldest first. They have only
	// destination, stream, start and marks.
	former []Position
}

// A Route holds hashes of what a stream needs to recognize a message that is sent again. The zero
// route is unknown.
type Route struct {
	Destination uint32 // as in Position
	IDs         uint32 // of the inputs of message ids
}

// A Span says that all messages before offset end are stored at or before a sequence. The last run
// of them have consecutive offsets and sequences, and are the source's newest in the stream.
type Span struct {
	End      int64
	Sequence uint64
	Run      uint64
}

// maxMarks bounds the marks of a source. A source that is alone in its stream needs only one.
const maxMarks = 16

// Qualify makes the ids from an offset on qualified, and reports whether that is a change. No message
// from sent on has been published.
func (p *Position) Qualify(from, sent int64) (changed bool) {
	if p.BareEnd == 0 {
		p.BareSent = sent
	} else if p.BareEnd <= from+1 {
		return false
	}
	p.BareEnd = from + 1
	return true
}

// maxFormer bounds the former positions of a source.
const maxFormer = 4

// MoveTo points the position at a destination that gets the messages from offset on. If the source
// has been there before, it continues that position.
func (p *Position) MoveTo(destination, stream uint32, offset int64) {
	next := Position{Stream: stream, Start: offset}
	if i := slices.IndexFunc(p.former, func(f Position) bool { return f.Destination == destination }); i >= 0 {
		next = p.former[i]
		next.skipTo(offset)
		p.former = slices.Delete(p.former, i, i+1)
	}
	if len(p.Marks) > 0 {
		p.former = append(p.former, Position{Destination: p.Destination, Stream: p.Stream, Start: p.Start, Marks: p.Marks})
		p.former = p.former[max(len(p.former)-maxFormer, 0):]
	}
	p.Destination, p.Stream, p.Start, p.Marks = destination, next.Stream, next.Start, next.Marks
}

// skipTo makes offset the next one, so that a loss of later messages does not repeat those that went
// to other streams meanwhile. The source may also have gone back.
func (p *Position) skipTo(offset int64) {
	top := p.Top()
	if top == 0 || offset <= p.Start {
		p.Start, p.Marks = offset, nil
		return
	}
	p.Marks = slices.DeleteFunc(p.Marks, func(m Span) bool { return m.End > offset })
	p.addMark(Span{End: offset, Sequence: top})
}

// all returns the position itself and its former ones.
func (p *Position) all() []*Position {
	all := []*Position{p}
	for i := range p.former {
		all = append(all, &p.former[i])
	}
	return all
}

// Top returns the highest sequence of the source, or 0.
func (p *Position) Top() uint64 {
	if len(p.Marks) == 0 {
		return 0
	}
	return p.Marks[len(p.Marks)-1].Sequence
}

// Advance adds stored messages, which follow those that were added before.
func (p *Position) Advance(slots []Slot) {
	var last Span
	if len(p.Marks) > 0 {
		last = p.Marks[len(p.Marks)-1]
	}
	m := last
	for i := range slots {
		switch s := &slots[i]; {
		case !s.Tracked, s.Offset < m.End && s.Sequence <= m.Sequence:
		case s.Status != Stored || s.Sequence <= m.Sequence || s.Offset < m.End:
			m = Span{End: max(m.End, s.Offset+1), Sequence: max(m.Sequence, s.Sequence)}
		case s.Offset == m.End && s.Sequence == m.Sequence+1:
			m = Span{End: m.End + 1, Sequence: s.Sequence, Run: m.Run + 1}
		default:
			m = Span{End: s.Offset + 1, Sequence: s.Sequence, Run: 1}
		}
	}
	if m == last {
		return
	}
	if len(p.Marks) > 0 && m.Sequence-m.Run <= last.Sequence-last.Run && (last.Run > 0 || m.Run == 0) { // m includes last
		p.Marks = p.Marks[:len(p.Marks)-1]
	}
	p.addMark(m)
}

// extend records that all messages before an offset are stored at or before a sequence.
func (p *Position) extend(end int64, sequence uint64) {
	p.Marks = slices.DeleteFunc(p.Marks, func(m Span) bool { return m.End >= end || m.Sequence >= sequence })
	p.addMark(Span{End: end, Sequence: sequence})
}

func (p *Position) addMark(m Span) {
	p.Marks = append(p.Marks, m)
	p.thin(maxMarks)
}

// thinned returns a copy with at most n marks. n must be positive.
func (p *Position) thinned(n int) *Position {
	c := *p
	c.Marks = slices.Clone(p.Marks)
	c.thin(n)
	return &c
}

// thin leaves n marks. It removes those that leave the smallest gap in proportion to their age. The messages that are
// sent again after a loss then exceed the lost ones by a bounded factor.
func (p *Position) thin(n int) {
	for len(p.Marks) > n {
		best, least := 0, math.Inf(1)
		newest, previous := p.Marks[len(p.Marks)-1].End, p.Start
		for i, m := range p.Marks[:len(p.Marks)-1] {
			next := p.Marks[i+1].End
			if cost := float64(next-previous) / float64(newest-next+1); cost < least {
				best, least = i, cost
			}
			previous = m.End
		}
		p.Marks = slices.Delete(p.Marks, best, best+1)
	}
}

// Truncate forgets the sequences above intact. It returns the offset from which messages may be lost.
func (p *Position) Truncate(intact uint64) (from int64) {
	for len(p.Marks) > 0 {
		m := &p.Marks[len(p.Marks)-1]
		if m.Sequence <= intact {
			return m.End
		}
		if lost := m.Sequence - intact; lost < m.Run {
			*m = Span{End: m.End - int64(lost), Sequence: intact, Run: m.Run - lost}
			return m.End
		}
		p.Marks = p.Marks[:len(p.Marks)-1]
	}
	return p.Start
}

// Encode returns the position as base64 of varints. Marks are differences from their predecessor.
// Each former position follows after a comma.
func (p *Position) Encode() string {
	raw := make([]byte, 0, 192)
	for _, n := range [...]uint64{
		uint64(p.Destination), uint64(p.Stream), uint64(p.Start), uint64(p.Published), uint64(p.BareEnd),
		uint64(p.Route.Destination), uint64(p.Route.IDs), uint64(p.BareSent),
	} {
		raw = binary.AppendUvarint(raw, n)
	}
	previous := Span{End: p.Start}
	for _, m := range p.Marks {
		raw = binary.AppendUvarint(raw, uint64(m.End-previous.End))
		raw = binary.AppendUvarint(raw, m.Sequence-previous.Sequence)
		raw = binary.AppendUvarint(raw, m.Run)
		previous = m
	}
	text := base64.RawStdEncoding.EncodeToString(raw)
	for i := range p.former {
		text += "," + p.former[i].Encode()
	}
	return text
}

// DecodePosition returns the zero position for an empty or malformed text.
func DecodePosition(text string) Position {
	text, rest, _ := strings.Cut(text, ",")
	p := decodeOnePosition(text)
	for rest != "" && len(p.former) < maxFormer {
		text, rest, _ = strings.Cut(rest, ",")
		p.former = append(p.former, decodeOnePosition(text))
	}
	return p
}

func decodeOnePosition(text string) Position {
	const fixed, perMark = 8, 3
	raw, err := base64.RawStdEncoding.DecodeString(text)
	if err != nil {
		return Position{}
	}
	numbers := make([]uint64, 0, fixed+perMark*maxMarks)
	for len(raw) > 0 {
		n, size := binary.Uvarint(raw)
		if size <= 0 || len(numbers) == cap(numbers) {
			return Position{}
		}
		numbers, raw = append(numbers, n), raw[size:]
	}
	if len(numbers) < fixed || (len(numbers)-fixed)%perMark != 0 {
		return Position{}
	}
	p := Position{
		Destination: uint32(numbers[0]), Stream: uint32(numbers[1]),
		Start: int64(numbers[2]), Published: int64(numbers[3]), BareEnd: int64(numbers[4]),
		Route: Route{Destination: uint32(numbers[5]), IDs: uint32(numbers[6])}, BareSent: int64(numbers[7]),
	}
	m := Span{End: p.Start}
	for rest := numbers[fixed:]; len(rest) > 0; rest = rest[perMark:] {
		if m = (Span{End: m.End + int64(rest[0]), Sequence: m.Sequence + rest[1], Run: rest[2]}); m.Run > m.Sequence {
			return Position{}
		}
		p.Marks = append(p.Marks, m)
	}
	return p
}

// LeadsTo reports whether the position is one in the configured stream. After a change of
// configuration, another stream is a move and not a loss.
func (p *Position) LeadsTo(destination, stream uint32) bool {
	return p.Destination == destination || stream != 0 && p.Stream == stream
}

// A SourcePosition is one encoded Position of a source in a stream, current or former.
type SourcePosition struct {
	Source Source
	Text   string
}

// StreamPositions returns a snapshot of all positions in streams. The caller has locked no State.
func (l *Ledger) StreamPositions() (all []SourcePosition) {
	for s := range l.allStates() {
		if n := s.snapshot(); n.Stream != "" {
			for text := range strings.SplitSeq(n.Stream, ",") {
				all = append(all, SourcePosition{n.Source, text})
			}
		}
	}
	return all
}

// A StreamCheck is what a driver has found out about one incarnation of a stream.
type StreamCheck struct {
	Stream  uint32           // as in Position
	Sources []SourcePosition // that refer to it
	Intact  uint64           // it has lost none of their messages up to this sequence
	Lost    bool
}

// Reconcile points the positions in a checked stream at the current one, and records what that has lost.
func (l *Ledger) Reconcile(check StreamCheck, destination, stream uint32) {
	for _, p := range check.Sources {
		l.WithState(p.Source, func(s *State) { s.reconcile(check, destination, stream) })
	}
}

// reconcile finds no position if a new epoch has begun since the snapshot.
func (s *State) reconcile(check StreamCheck, destination, stream uint32) {
	current := DecodePosition(s.Stream)
	lostFrom := int64(math.MaxInt64)
	for _, p := range current.all() {
		if p.Stream != check.Stream || !p.LeadsTo(destination, stream) {
			continue
		}
		if current.Route.Destination == p.Destination { // it is the same stream, even if the address has changed
			current.Route.Destination = destination
		}
		p.Destination, p.Stream = destination, cmp.Or(stream, p.Stream)
		if !check.Lost {
			continue
		}
		// After a crash of the sidecar, the current marks may lack the messages that were acknowledged last.
		top := p.Top()
		if from := p.Truncate(check.Intact); top > check.Intact || p == &current && from < s.inherited {
			lostFrom = min(lostFrom, from)
		}
		current.Published = max(current.Published, s.Sent)
		if s.memory != nil {
			s.memory.order = orderCheck{}
		}
	}
	if current.Destination != 0 {
		s.Stream = current.Encode()
	}
	s.lose(lostFrom)
}
