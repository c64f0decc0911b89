package transaction

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A state is what became of a half message. The first three have the values of a record's
// system flag, as in the state table of RocketMQ 3.
type state uint8

const (
	open       = state(message.TransactionPrepared)
	committed  = state(message.TransactionCommit)
	rolledBack = state(message.TransactionRollback)
	// givenUp: its producers were asked too often. They may still decide.
	givenUp = state(0x10)
	// moved: it was stored anew, further back in the log.
	moved = state(0x11)
	// mark says how far the log is in the table; such a unit is of no transaction.
	mark = state(0x12)
	// ended: it is not open, and what became of it is not remembered.
	ended = state(0x13)
)

func (s state) String() string {
	switch s {
	case open:
		return "open"
	case committed:
		return "committed"
	case rolledBack:
		return "rolled back"
	case givenUp:
		return "given up"
	}
	return "ended"
}

// A unit is one transaction. In the files it has the 24 bytes that RocketMQ 3 gave it, with
// the time from which on its producers may be asked in place of the store time:
//
//	0 offset 8 | 8 size 4 | 12 due 4 | 16 group 4 | 20 state 1 | 21 own 1 bit, checks 7 bits | 22 sum 2
type unit struct {
	offset int64  // of the half message in the log
	size   int32  // minus its age in s when it is due; earlier releases write the record's size, and read neither
	due    uint32 // s by the table's time; see times.go
	group  int32  // hash of the producer group's name, Java's
	state  state
	own    bool  // it is in its own topic, as RocketMQ 3 stored it
	checks uint8 // how often a producer was asked
}

const (
	unitLen   = 24
	maxChecks = 127
	ownBit    = 128
)

// to is where a half message was moved to, which takes the place of size and due.
func (u unit) to() int64 { return int64(u.size)<<32 | int64(u.due) }

func (u unit) movedTo(offset int64) unit {
	return unit{offset: u.offset, size: int32(offset >> 32), due: uint32(offset), state: moved}
}

// append encodes the unit for the files of one generation.
func (u unit) append(dst []byte, generation uint32) []byte {
	from := len(dst)
	be := binary.BigEndian
	dst = be.AppendUint64(dst, uint64(u.offset))
	dst = be.AppendUint32(dst, uint32(u.size))
	dst = be.AppendUint32(dst, u.due)
	dst = be.AppendUint32(dst, uint32(u.group))
	checks := u.checks
	if u.own {
		checks |= ownBit
	}
	dst = append(dst, byte(u.state), checks)
	return be.AppendUint16(dst, unitSum(dst[from:], generation))
}

// parseUnit reads a unit; ok is false for one that is torn or of another generation.
func parseUnit(b []byte, generation uint32) (u unit, ok bool) {
	be := binary.BigEndian
	u = unit{
		offset: int64(be.Uint64(b)), size: int32(be.Uint32(b[8:])), due: be.Uint32(b[12:]), group: int32(be.Uint32(b[16:])),
		state: state(b[20]), own: b[21]&ownBit != 0, checks: b[21] &^ ownBit,
	}
	return u, u.state != 0 && be.Uint16(b[22:]) == unitSum(b[:22], generation)
}

func unitSum(b []byte, generation uint32) uint16 {
	sum := crc32.Update(generation, crc32.IEEETable, b)
	return uint16(sum>>16 ^ sum)
}

func seconds(t time.Time) uint32 { return uint32(max(t.Unix(), 0)) }
