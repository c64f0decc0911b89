// Package record decides which bytes of a log are a record, and finds the next
// one behind bytes that are none. It is used where damage has to be passed: by
// recovery, by readers, and by the tools that read a stopped store.
package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"unsafe"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// pageSize is what a mapping begins with and what the device reads at least.
const pageSize = 4096

// HoleTopic is the topic of records that stand in for damaged bytes. They are
// of the rollback type, so no queue gets them, ours or RocketMQ's.
const HoleTopic = "_"

// IsHole tells whether a record stands in for damaged bytes.
func IsHole(v *message.View) bool {
	return v.SysFlag().Transaction() == message.TransactionRollback && string(v.Topic()) == HoleTopic
}

// magicPrefix is what the magic numbers of both record versions begin with.
var magicPrefix = []byte{0xDA, 0xA3, 0x20}

const (
	magicPos = 4  // of the magic number in a record
	physPos  = 28 // of the record's own log offset
)

// claimed tells whether a record at log offset pos may begin with data: its
// magic number and its own offset are there.
func claimed(data []byte, pos int64) bool {
	if len(data) < physPos+8 {
		return false
	}
	_, magic, _ := message.Head(data)
	return (magic == message.MagicV1 || magic == message.MagicV2) &&
		int64(binary.BigEndian.Uint64(data[physPos:])) == pos
}

// A Span is a part of the log, [From, To).
type Span struct{ From, To int64 }

// Has tells whether a log offset lies in the span.
func (s Span) Has(offset int64) bool { return s.From <= offset && offset < s.To }

// Good returns the record at log offset pos that data begins with, if it is
// whole and undamaged. A record that lost its end lost its record CRC, too, so
// one without is believed only where there need not be one: outside of sealed,
// where RocketMQ's broker wrote, in the place of damage, and when its
// properties left no room. One that the device cannot read is not good.
func Good(data []byte, pos int64, sealed Span) (v message.View, ok bool) {
	var err error
	defer segment.CatchFault(&err)
	v, err = message.ViewOf(data)
	return v, err == nil && belongs(&v, pos, sealed) && v.Verify() == nil
}

// Intact is Good with one checksum instead of two: the record CRC if there is one, since it covers
// the body's. It sets *v, and data must not be mapped memory.
func Intact(data []byte, pos int64, sealed Span, v *message.View) bool {
	return v.Reset(data) == nil && belongs(v, pos, sealed) && v.Intact()
}

// belongs reports whether a record states the log offset pos, and has a record CRC if it needs one there.
func belongs(v *message.View, pos int64, sealed Span) bool {
	return v.PhysicalOffset() == pos && (v.HasCRC() || !sealed.Has(pos) || IsHole(v) ||
		len(v.Properties()) >= message.MaxPropertiesLen-message.CRCSuffixLen)
}

// Unsealed returns the record at log offset pos that data begins with, if it is whole and
// has no record CRC. It is asked where nothing tells whether there must be one: of a torn
// record, the part that is missing reads as zeros.
func Unsealed(data []byte, pos int64) (v message.View, ok bool) {
	var err error
	defer segment.CatchFault(&err)
	v, whole := Good(data, pos, Span{})
	return v, whole && !v.HasCRC() && bytes.IndexByte(v.Properties(), 0) < 0
}

// Head is message.Head for bytes that the device may not be able to read:
// what it answers then is nothing that can stand there.
func Head(data []byte) (size int32, magic uint32) {
	size, magic = -1, 0
	var err error
	defer segment.CatchFault(&err)
	size, magic, _ = message.Head(data)
	return size, magic
}

// At tells whether data at log offset pos begins with a record or with the
// blank one that ends the segment, which is at end.
func At(data []byte, pos, end int64) bool {
	if v, err := message.ViewOf(data); err == nil {
		return v.PhysicalOffset() == pos
	}
	size, magic, ok := message.Head(data)
	return ok && magic == message.MagicBlank && int64(size) == end-pos
}

// EachClaim calls f for every place behind the first byte of data, which is at
// log offset pos, where a record claims to be, until f returns false. Pages
// that the device cannot read are passed.
func EachClaim(data []byte, pos int64, f func(at int64, data []byte) bool) {
	for from := 1; from < len(data); {
		at, bad := nextClaim(data, from, pos)
		switch {
		case bad >= 0: // on with the page behind; mappings begin with a page
			skip := pageSize - (pos+int64(bad))%pageSize
			from = bad + int(skip)
		case at < 0 || !f(pos+int64(at), data[at:]):
			return
		default:
			from = at + 1
		}
	}
}

// nextClaim returns the first index from on where a record claims to be, or -1.
// If it meets a byte that cannot be read, bad is its index, otherwise -1.
func nextClaim(data []byte, from int, pos int64) (at, bad int) {
	var err error
	at, bad = -1, -1
	defer func() {
		var fault *segment.FaultError
		if errors.As(err, &fault) {
			at, bad = -1, max(from, int(fault.Addr-uintptr(unsafe.Pointer(unsafe.SliceData(data)))))
		}
	}()
	defer segment.CatchFault(&err)
	for i := from + magicPos; i < len(data); {
		n := bytes.Index(data[i:], magicPrefix)
		if n < 0 {
			break
		}
		i += n
		if claimed(data[i-magicPos:], pos+int64(i-magicPos)) {
			return i - magicPos, -1
		}
		i++
	}
	return -1, -1
}

// Find returns the log offset of the first good record behind the first byte
// of data, which is at log offset pos. sealed is as for Good.
func Find(data []byte, pos int64, sealed Span) (found int64, ok bool) {
	EachClaim(data, pos, func(at int64, rest []byte) bool {
		_, ok = Good(rest, at, sealed)
		found = at
		return !ok
	})
	return found, ok
}
