// Package wire is the protocol between the replicas of a group.
//
// The dialer sends a preamble and waits for the listener's. With a secret, a TLS handshake follows.
// Then each side sends a Hello frame, the dialer first. That ends a probe. A slave that wants to follow
// gets Tombstones, and responds with Join or Reject. After Join the master streams, and the slave acknowledges.
//
//	preamble   D3 "SLUICE" | 0 for plain text, 1 for TLS
//	frame      type 1 | payload length 4 | A 8 | B 8 | CRC-32C of all other bytes 4 | payload
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// A Type says what a frame means. Unmentioned fields are zero.
type Type uint8

// Frames of both sides.
const (
	// Ping only shows that the sender is alive. Conn.Receive skips it.
	Ping Type = iota + 1
	// Greeting has a Hello as JSON.
	Greeting
	// Reject ends the connection. The payload is the reason.
	Reject
)

// Frames of a slave.
const (
	// Join asks for the log from offset A on, or for a seed if A is WantSeed. The slave has flushed the log before A.
	Join Type = iota + 16
	// Ack reports the flushed log offset A and the sequence B of the last applied State.
	Ack
	// Commits has the consumer offsets that the slave accepted while it had no master.
	Commits
	// TakeOver asks the master to stop serving, send everything, and become a slave.
	TakeOver
)

// Frames of a master.
const (
	// Tombstones has deleted topics as JSON.
	Tombstones Type = iota + 32
	// Seed has the next part of a spool's seed. An empty one ends it.
	Seed
	// Log has raw records from log offset A on. B is the committed offset.
	Log
	// State has changes of mirrored files. They apply once the log is flushed up to A, and complete sequence B.
	State
	// Retained says what the master's retention has kept.
	Retained
	// Heartbeat has the committed offset A, the log's end B, and one byte of Flags.
	Heartbeat
	// Peers has the group's replicas as JSON.
	Peers
)

// Frames of both sides. They follow Join.
const (
	// Limits has the sender's deletion.Limits as JSON. A master adds the clocks of its other slaves.
	Limits Type = iota + 20
	// Profile has the settings that the replicas should share, as JSON. It precedes the first Limits.
	Profile
)

// Frames that repair a log.
const (
	// Fetch asks for the log offsets [A, B). It follows a Hello with Repair, from any replica.
	Fetch Type = 24
	// Fetched has the first intact raw records of that range, from offset A on. Without any, B may be NotYet.
	Fetched Type = 40
	// LogToDamage is a Log whose final blank record stands for lost records.
	LogToDamage Type = 41
)

// NotYet says that the sender of a Fetched frame may get the records later.
const NotYet = 1

// Relaying is a master's consent to Hello.RelayFor. It is the last frame: the client's own protocol follows.
const Relaying Type = 60

// WantSeed is the offset with which a slave asks for a seed.
const WantSeed = -1

// Flags are the master's view of a slave.
type Flags uint8

// The flags.
const (
	InSync   Flags = 1 << iota // the slave is in the in-sync set
	Listed                     // the master commits nothing without the slave until it has saved its removal
	Required                   // the master commits nothing alone
	Stalled                    // the master commits nothing, because it cannot save a removal
)

// A Frame is one message of the protocol.
type Frame struct {
	Type    Type
	A, B    int64
	Payload []byte
}

// HeaderSize is the number of bytes before a frame's payload.
const HeaderSize = 25

const checksumAt = HeaderSize - 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrBadFrame means that the received bytes are not a frame.
var ErrBadFrame = errors.New("invalid replication frame")

func checksum(header, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(header[:checksumAt], castagnoli), castagnoli, payload)
}

// putHeader writes the header of f into dst.
func putHeader(dst []byte, f Frame) {
	dst[0] = byte(f.Type)
	binary.BigEndian.PutUint32(dst[1:], uint32(len(f.Payload)))
	binary.BigEndian.PutUint64(dst[5:], uint64(f.A))
	binary.BigEndian.PutUint64(dst[13:], uint64(f.B))
	binary.BigEndian.PutUint32(dst[checksumAt:], checksum(dst, f.Payload))
}

// bufferStep bounds how far a buffer grows ahead of the received bytes, and how much of it is kept for later frames.
const bufferStep = 2 << 20

// A decoder reads frames into one reused buffer.
type decoder struct {
	r       io.Reader
	header  [HeaderSize]byte
	payload []byte
}

// next returns the next frame, whose payload may have at most limit bytes and is valid until the next call.
func (d *decoder) next(limit int64) (Frame, error) {
	if _, err := io.ReadFull(d.r, d.header[:]); err != nil {
		return Frame{}, err
	}
	length := int64(binary.BigEndian.Uint32(d.header[1:]))
	if length > limit {
		return Frame{}, fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrBadFrame, length, limit)
	}
	if cap(d.payload) > bufferStep {
		d.payload = nil
	}
	for d.payload = d.payload[:0]; int64(len(d.payload)) < length; {
		have := len(d.payload)
		more := int(min(length-int64(have), int64(max(bufferStep, have))))
		d.payload = slices.Grow(d.payload, more)[:have+more]
		if _, err := io.ReadFull(d.r, d.payload[have:]); err != nil {
			return Frame{}, err
		}
	}
	if checksum(d.header[:], d.payload) != binary.BigEndian.Uint32(d.header[checksumAt:]) {
		return Frame{}, fmt.Errorf("%w: checksum mismatch", ErrBadFrame)
	}
	return Frame{
		Type: Type(d.header[0]), Payload: d.payload,
		A: int64(binary.BigEndian.Uint64(d.header[5:])), B: int64(binary.BigEndian.Uint64(d.header[13:])),
	}, nil
}
