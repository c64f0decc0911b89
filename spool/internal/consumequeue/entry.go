package consumequeue

import (
	"encoding/binary"
	"math"
)

// An Entry is a queue's reference to one message. It is stored big endian:
//
//	0 log offset 8 | 8 record size 4 | 12 tags code 8
type Entry struct {
	LogOffset int64 // of the record
	Size      int32 // of the record
	TagsCode  int64
	Gap       bool // there is no message at this offset
}

const (
	// EntrySize is the stored size of an Entry.
	EntrySize = 20
	// GapSize as an entry's size marks an offset without a message, as in RocketMQ.
	GapSize = math.MaxInt32
)

// DecodeEntry decodes the entry at the start of b.
func DecodeEntry(b []byte) Entry {
	be := binary.BigEndian
	size := int32(be.Uint32(b[8:]))
	return Entry{LogOffset: int64(be.Uint64(b)), Size: size, TagsCode: int64(be.Uint64(b[12:])), Gap: size == GapSize}
}

// Written reports whether e was stored, as opposed to read from the zeros of an unused place.
func Written(e Entry) bool { return e.LogOffset >= 0 && e.Size > 0 }

func gapEntry(logOffset int64) Entry { return Entry{LogOffset: logOffset, Size: GapSize, Gap: true} }

// AppendEntry appends e as stored to b.
func AppendEntry(b []byte, e Entry) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(e.LogOffset))
	b = binary.BigEndian.AppendUint32(b, uint32(e.Size))
	return binary.BigEndian.AppendUint64(b, uint64(e.TagsCode))
}
