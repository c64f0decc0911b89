// Package cargo decides the bytes that a sidecar lands on a Sluice broker: the entries of a
// request's body, their compression, and the hashes by which both sides know a message.
// All functions are safe for concurrent use.
package cargo

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
)

// A body is entries one after the other, big-endian:
//
//	sequence 8, fingerprint 8, born time 8, flag 4, sysFlag 4,
//	body length 4, properties length 4, body, properties
//
// If sysFlag has the bit derived, the receiver computes the fingerprint. Its field then holds the message's CopyID,
// and the 15 bits below derived hold the store time minus the born time.
const (
	derived  = 1 << 31
	lagShift = 16
	maxLag   = 1<<15 - 1
)

// EntryBytes is what an entry adds to body and properties.
const EntryBytes = 40

// Flags are the sysFlag bits that belong to a message; the others are the doing of the broker
// that stored it.
const Flags = message.Compressed | message.CompressionMask | message.MultiTags

// Properties of forwarded messages.
const (
	PropertyEdge = "SLUICE_EDGE" // id of the sidecar that forwarded it
	PropertyMark = "SLUICE_SEQ"  // set by the broker on which it landed
	// PropertyReplay is set by the first host that has replayed it.
	PropertyReplay = "SLUICE_REPLAY"
)

// ErrMalformed is wrapped by errors of bodies that cannot be read.
var ErrMalformed = errors.New("malformed batch of forwarded messages")

// AppendEntry appends m, whose QueueOffset is its sequence number.
func AppendEntry(dst []byte, m *message.Message, fingerprint int64) []byte {
	be := binary.BigEndian
	dst = be.AppendUint64(dst, uint64(m.QueueOffset))
	dst = be.AppendUint64(dst, uint64(fingerprint))
	dst = be.AppendUint64(dst, uint64(m.CorrectedBornTime()))
	dst = be.AppendUint32(dst, uint32(m.Flag))
	dst = be.AppendUint32(dst, uint32(m.SysFlag&Flags))
	dst = be.AppendUint32(dst, uint32(len(m.Body)))
	dst = be.AppendUint32(dst, uint32(len(m.Properties)))
	return append(append(dst, m.Body...), m.Properties...)
}

// AppendDerivedEntry is AppendEntry for a receiver that has stated protocol.FieldDerives. If the fingerprint follows
// from the entry, it sends what else goes into it. Unlike the fingerprint, that compresses.
func AppendDerivedEntry(dst []byte, m *message.Message, fingerprint int64) []byte {
	born := m.CorrectedBornTime()
	lag := m.StoreTimestamp - born
	if lag < 0 || lag > maxLag || deriveFingerprint(m, m.CopyID, born, lag) != fingerprint {
		return AppendEntry(dst, m, fingerprint)
	}
	start := len(dst)
	dst = AppendEntry(dst, m, int64(m.CopyID))
	binary.BigEndian.PutUint32(dst[start+28:], derived|uint32(lag)<<lagShift|uint32(m.SysFlag&Flags))
	return dst
}

// deriveFingerprint returns the Fingerprint of a stored message with the body and properties of m.
func deriveFingerprint(m *message.Message, copyID uint64, born, lag int64) int64 {
	return Fingerprint(&message.Message{
		Properties: m.Properties, CopyID: copyID, BornTimestamp: born, StoreTimestamp: born + lag,
		BodyCRC: crc32.ChecksumIEEE(m.Body) & math.MaxInt32,
	})
}

// NextEntry makes m of the first entry of body, which it then aliases, and returns what follows.
func NextEntry(body []byte, m *message.Message) (fingerprint int64, rest []byte, err error) {
	if len(body) < EntryBytes {
		return 0, nil, ErrMalformed
	}
	be := binary.BigEndian
	sequence, word := be.Uint64(body), be.Uint32(body[28:])
	flags := message.SysFlag(word)
	if word&derived != 0 {
		flags &= 1<<lagShift - 1
	}
	props := EntryBytes + int64(be.Uint32(body[32:]))
	end := props + int64(be.Uint32(body[36:]))
	if end > int64(len(body)) || sequence >= math.MaxInt64 || flags&^Flags != 0 {
		return 0, nil, ErrMalformed
	}
	*m = message.Message{
		QueueOffset: int64(sequence), BornTimestamp: int64(be.Uint64(body[16:])), Flag: int32(be.Uint32(body[24:])),
		SysFlag: flags, Body: body[EntryBytes:props:props], Properties: body[props:end:end],
	}
	if word&derived != 0 {
		return deriveFingerprint(m, be.Uint64(body[8:]), m.BornTimestamp, int64(word>>lagShift&maxLag)), body[end:], nil
	}
	return int64(be.Uint64(body[8:])), body[end:], nil
}

// CheckEdge says why a text cannot be the id of an edge.
func CheckEdge(id string) error {
	ok := len(id) > 0 && len(id) <= 64
	for _, c := range []byte(id) {
		ok = ok && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.')
	}
	if !ok {
		return errors.New("an edge id is 1 to 64 letters, digits, '-', '_' and '.'")
	}
	return nil
}
