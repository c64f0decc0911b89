package landing

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Kind says what the cursor of an input's Mark follows, and how long it is kept. The zero Kind is that
// of forwarded messages, which go through Table.Append.
type Kind byte

const (
	// Key is for a request or message that its sender has named. The cursor is kept for the window.
	Key Kind = 'k'
	// Producer is for a sender that numbers its messages, and has one request in flight per cursor. The cursor is
	// kept for the window. Producers are counted apart from keys, whose number grows with the send rate.
	Producer Kind = 'p'
	// Position is for an input's place in its source. No message is a repeat: each sets the cursor to its
	// Sequence and Fingerprint, which are any numbers. The cursor has no time limit.
	Position Kind = 's'
)

// Name returns the id of an input's cursor. The first part names the input, the others its user, key or source.
func Name[T string | []byte](input string, parts ...T) (id ID) {
	b := append(append(make([]byte, 0, 256), input...), 0)
	for _, part := range parts {
		b = append(binary.AppendUvarint(b, uint64(len(part))), part...)
	}
	sum := sha256.Sum256(b)
	copy(id[:], sum[:])
	return id
}

// The marks of inputs share their property with those of forwarded messages, which forwarders of all releases
// remove. Its value is one mark, or two with a comma between them:
//
//	kind 1, in base 64 (cursor 16, fingerprint 8, seal 8), sequence in decimal
//	"+"     the first mark of the preceding record, with the next sequence
//
// A "+" counts only in the same append as its predecessor, so what follows a torn batch cannot pass for its rest.
const (
	continued    = "+"
	inputMarkLen = 1 + 43
)

// What the marks of an input add to a message's properties: at most, and if one continues its predecessor's.
const (
	MaxMarkBytes  = len(cargo.PropertyMark) + 3 + 2*(inputMarkLen+len("-9223372036854775808"))
	NextMarkBytes = len(cargo.PropertyMark) + 2 + len(continued)
)

// IsInputMark reports whether the value of a cargo.PropertyMark is an input's. A copy of a message must not keep it.
func IsInputMark(value []byte) bool { return bytes.IndexByte(value, '/') < 0 }

// sealedAs takes the place of a forwarded message's cursor in a seal. No cursor is negative.
func (k Kind) sealedAs() int64 { return -int64(k) }

func (m Mark) follows(before Mark) bool {
	before.Sequence++
	return m == before
}

func (s *secret) appendInputMark(dst []byte, m Mark) []byte {
	var raw [32]byte
	copy(raw[:], m.Cursor[:])
	binary.BigEndian.PutUint64(raw[16:], uint64(m.Fingerprint))
	binary.BigEndian.PutUint64(raw[24:], s.seal(m, m.Kind.sealedAs()))
	return strconv.AppendInt(text.AppendEncode(append(dst, byte(m.Kind)), raw[:]), m.Sequence, 10)
}

// parseInputMark returns the zero Mark unless value is one that s has sealed.
func (s *secret) parseInputMark(value []byte) Mark {
	if len(value) <= inputMarkLen {
		return Mark{}
	}
	var raw [32]byte
	_, badRaw := text.Decode(raw[:], value[1:inputMarkLen])
	sequence, err := strconv.ParseInt(string(value[inputMarkLen:]), 10, 64)
	m := Mark{Kind: Kind(value[0]), Cursor: ID(raw[:16]), Sequence: sequence, Fingerprint: int64(binary.BigEndian.Uint64(raw[16:]))}
	known := m.Kind == Key || m.Kind == Producer || m.Kind == Position
	if !known || badRaw != nil || err != nil || binary.BigEndian.Uint64(raw[24:]) != s.seal(m, m.Kind.sealedAs()) {
		return Mark{}
	}
	return m
}

// A markReader finds the marks of inputs in records that it is given in log order.
type markReader struct {
	secret      *secret
	last        Mark // the first mark of the preceding record
	end, stored int64
}

// read returns the marks of a record. Missing ones are zero.
func (r *markReader) read(v *message.View) (marks [2]Mark) {
	first, second, _ := bytes.Cut(inputMarkOf(v.Properties()), []byte(","))
	if string(first) != continued {
		marks[0] = r.secret.parseInputMark(first)
	} else if r.last.Kind != 0 && r.end == v.PhysicalOffset() && r.stored == v.StoreTimestamp() {
		marks[0] = r.last
		marks[0].Sequence++
	}
	marks[1] = r.secret.parseInputMark(second)
	r.last, r.end, r.stored = marks[0], v.PhysicalOffset()+int64(v.Size()), v.StoreTimestamp()
	return marks
}

// inputMarkOf returns the value of an input's mark. A delayed message from an edge has the edge's mark after it.
func inputMarkOf(props []byte) (mark []byte) {
	message.EachProperty(props, func(name, value []byte) bool {
		if string(name) == cargo.PropertyMark && IsInputMark(value) {
			mark = value
		}
		return true
	})
	return mark
}

// Position returns the numbers of the last stored message of a Position cursor, which may not be committed yet.
func (t *Table) Position(id ID) (sequence, fingerprint int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.cursors[id]
	if !ok {
		return 0, 0, false
	}
	return c.next - 1, c.fingerprint, true
}

// Forget drops a Position cursor. It returns after a crash if its marks are newer than the snapshot.
func (t *Table) Forget(id ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.cursors, id)
}

// moveLocked moves an input's cursor past the record with the mark m, which ends at the log offset end.
// The records of its request begin at first, unless the cursor knows earlier ones.
func (t *Table) moveLocked(m Mark, first, end int64) {
	if m.Kind == Position {
		t.putLocked(m.Cursor, cursor{next: m.Sequence + 1, fingerprint: m.Fingerprint, used: end, ticket: m.Ticket})
	} else {
		t.window(m.Kind).advance(m, first, end)
	}
	t.landed.Store(max(t.landed.Load(), end))
}
