package landing

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// An ID names a cursor: a hash of its user, and one of user, edge and source.
type ID [16]byte

// An owner is the beginning of the IDs of one user.
type owner [4]byte

// IDOf is the cursor that a user has for a source of an edge.
func IDOf(user []byte, edge, source string) (id ID) {
	who, what := sha256.Sum256(user), sha256.Sum256(fmt.Appendf(nil, "%q%q%q", user, edge, source))
	copy(id[:], who[:])
	copy(id[len(owner{}):], what[:])
	return id
}

// enrolledTag follows the owner in the IDs of enrolled edges.
const enrolledTag = "\xed\x6e\x01"

// EnrolledID is the cursor that an enrolled edge has for a source. The edge is its owner, and no user has it.
func EnrolledID(edge, source string) ID {
	id := IDOf([]byte("\x00"+edge), edge, source)
	copy(id[len(owner{}):], enrolledTag)
	return id
}

// MayRead reports whether the owner of id may read the cursor with a name: any but that of another enrolled edge.
func (id ID) MayRead(name []byte) bool {
	const n = len(owner{}) + len(enrolledTag)
	other, _ := text.AppendDecode(nil, name) // Table.Read rejects a malformed name
	return len(other) < n || string(other[len(owner{}):n]) != enrolledTag || string(other[:n]) == string(id[:n])
}

func (id ID) String() string { return text.EncodeToString(id[:]) }

// A Mark is what a record says of its landing. As a property, the outer parts in base 64:
//
//	cursor 16 "/" sequence in decimal "/" fingerprint 8, seal 8
type Mark struct {
	Cursor      ID
	Sequence    int64
	Fingerprint int64
	Kind        Kind // zero for a forwarded message; input.go has the form of the others
	// Ticket, unless it is 0, makes a Position mark fail with ErrStale unless this is the cursor's newest ticket
	// and Sequence is beyond the cursor. It is not stored.
	Ticket int64
}

var text = base64.RawURLEncoding

// partLen is 16 bytes in base 64.
const partLen = 22

// A secret makes seals. With its length, all that is sealed is one block of SHA-256.
type secret [15]byte

// seal vouches that this broker landed a message when its cursor was at after. Any producer can
// write a property, and a log can have holes: neither may move a cursor at the next start.
func (s *secret) seal(m Mark, after int64) uint64 {
	b := append(append(make([]byte, 0, sha256.BlockSize), s[:]...), m.Cursor[:]...)
	for _, word := range [...]int64{after, m.Sequence, m.Fingerprint} {
		b = binary.BigEndian.AppendUint64(b, uint64(word))
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// AppendMark appends the property of a message that is to land when its cursor is at after.
// props is empty or ends with a separator.
func (t *Table) AppendMark(props []byte, m Mark, after int64) []byte {
	var proof [16]byte
	binary.BigEndian.PutUint64(proof[:], uint64(m.Fingerprint))
	binary.BigEndian.PutUint64(proof[8:], t.secret.seal(m, after))
	props = text.AppendEncode(append(props, cargo.PropertyMark+"\x01"...), m.Cursor[:])
	props = strconv.AppendInt(append(props, '/'), m.Sequence, 10)
	return append(text.AppendEncode(append(props, '/'), proof[:]), 0x02)
}

// SourceSequence returns the sequence number that a record had at the edge from which it has landed.
func SourceSequence(props []byte) (sequence int64, landed bool) {
	m, _, landed := markOf(props)
	return m.Sequence, landed
}

// markOf finds the mark among a record's properties.
func markOf(props []byte) (m Mark, seal uint64, ok bool) {
	v, _ := message.Property(props, cargo.PropertyMark)
	if len(v) < 2*partLen+len("/0/") {
		return m, 0, false
	}
	var proof [16]byte
	_, badCursor := text.Decode(m.Cursor[:], v[:partLen])
	_, badProof := text.Decode(proof[:], v[len(v)-partLen:])
	sequence, err := strconv.ParseInt(string(v[partLen+1:len(v)-partLen-1]), 10, 64)
	m.Sequence, m.Fingerprint = sequence, int64(binary.BigEndian.Uint64(proof[:]))
	return m, binary.BigEndian.Uint64(proof[8:]), badCursor == nil && badProof == nil && err == nil
}
