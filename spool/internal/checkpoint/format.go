// Package checkpoint reads and writes the checkpoint file, which tells recovery how far the log,
// the consume queues and the key index were durable.
//
// The file has 4096 bytes and is big endian. The first five fields are RocketMQ's. Recovery uses
// them only if neither slot is valid.
//
//	   0 physicMsgTimestamp 8   store time in ms of the newest record that is durable,
//	   8 logicsMsgTimestamp 8   dispatched and in a full index file (both fields)
//	  16 indexMsgTimestamp 8    store time of the newest record in full index files
//	  24 masterFlushedOffset 8  the flushed offset
//	  32 confirmPhyOffset 8     the flushed offset
//	1024 slot A, 1536 slot B    magic 8 | the fields of Slot, 8 each | CRC-32 4
//	2048 flushed offset 8 | CRC-32 4
//	2560 the fields of Truncation, 8 each | CRC-32 4; zeros unless a truncation is in progress
//	3072 the fields of IndexMark, 8 each | CRC-32 4
//	3584 sequence 8 | the offsets and the checksum of Extent, 8 each | CRC-32 4
//
// The slots are written alternately, so one of them is always whole. The flushed offset is written
// after every flush but synced only with a slot: it can be too low, never too high.
//
// To save a checkpoint: sync the queues and the log; append and sync the catalog frame; write and sync the other slot;
// only then reuse freed blocks. After a failed sync, the data is written again before the next sync is trusted.
//
// To stop a store: stop appends; flush; dispatch; save cursors and checkpoint; remove abort; sync the directory.
//
// A checkpoint is saved every 5 s while the log grows, after 128 MiB, and before the deletion of a segment that it has
// not passed. Below 4 MiB of growth it is saved once a minute, to spare flash memory.
package checkpoint

import (
	"encoding/binary"
	"hash/crc32"
)

// FileName is the name of the file in the store's directory.
const FileName = "checkpoint"

// Size of the file, and positions of its parts.
const (
	Size         = 4096
	SlotA, SlotB = 1024, 1536
	flushedAt    = 2048
	truncationAt = 2560
	indexMarkAt  = 3072
	extentAt     = 3584

	slotMagic = 0x534C554943450001
)

// Bounds that every store keeps. A slot that violates them is damaged, whatever its CRC says.
const (
	PageSize        = 4096 // a segment's size is a multiple of it
	MinSegmentBytes = 16 << 10
	MaxSegmentBytes = 1 << 30
	MaxQueueOffset  = 1 << 50
)

// ValidSegmentSize reports whether a log can have segments of that size.
func ValidSegmentSize(size int64) bool {
	return size%PageSize == 0 && size >= MinSegmentBytes && size <= MaxSegmentBytes
}

// Rebuild, as a slot's MaxSum, makes recovery rebuild the consume queues from the log.
const Rebuild = -1

// A Slot is one saved checkpoint.
type Slot struct {
	Sequence     int64 // increases with every save
	SegmentBytes int64
	Dispatched   int64 // the consume queues durably have the entries of all records before this log offset
	// MaxSum and MinSum are the sums of all queues' maximum and minimum offsets; they reveal missing
	// queue files. MinSum holds for a log that starts at Base, and is -1 if it was not up to date.
	MaxSum, Base, MinSum int64
	CRCFrom              int64 // records from this log offset on have a record CRC
	FileEntries          int64 // entries in one consume queue file; 0 for packed queues
	LastStoreTime        int64 // of the newest dispatched record, ms
	ClockStepAt          int64 // log offset at which the store time last went backwards
}

func (s *Slot) fields(magic *int64) []*int64 {
	return []*int64{
		magic, &s.Sequence, &s.SegmentBytes, &s.Dispatched, &s.MaxSum, &s.Base,
		&s.MinSum, &s.CRCFrom, &s.FileEntries, &s.LastStoreTime, &s.ClockStepAt,
	}
}

// An IndexMark says that the index files durably have the keys of all records before the log
// offset Indexed, in at least Entries entries.
type IndexMark struct{ Indexed, Entries int64 }

// A Truncation is the recorded intent to end the log at Offset. It applies only while the newest
// slot has its Sequence, so saving the next checkpoint completes it.
type Truncation struct {
	Sequence, Offset int64
	End              int64 // of the log before the truncation
}

// An Extent lists the oldest files that a start must find. It is saved with every slot, and is void beside a
// newer slot, which comes from a release that deletes files without updating it.
type Extent struct {
	Known bool
	Start int64 // the log begins at or before this offset
	Held  HeldFiles
}

// HeldFiles describes the files of retained records. The zero value demands none.
type HeldFiles struct {
	From, To int64 // the log offsets that they cover
	Names    int64 // CRC-32 of their names
}

func (e Extent) encode(sequence int64) []byte {
	if !e.Known {
		sequence = -1
	}
	return encodeFields(nil, sequence, e.Start, e.Held.From, e.Held.To, e.Held.Names)
}

// A State is the decoded file.
type State struct {
	PhysicTime, LogicsTime, IndexTime int64 // RocketMQ's fields, which no CRC covers

	Ours       bool  // a slot has Sluice's magic number, valid or not
	Slot       *Slot // the newest valid slot, or nil
	Flushed    int64 // 0 if unknown
	Index      *IndexMark
	Extent     Extent
	Truncation *Truncation // nil unless one is in progress

	slotAt          int64
	truncationDirty bool // the truncation's bytes are not all zero
}

// Decode decodes the file's content. Parts that are missing or damaged are left at their zero value.
func Decode(data []byte) State {
	b := make([]byte, Size)
	copy(b, data)
	be := binary.BigEndian
	st := State{PhysicTime: int64(be.Uint64(b)), LogicsTime: int64(be.Uint64(b[8:])), IndexTime: int64(be.Uint64(b[16:])), slotAt: SlotA}
	for _, at := range []int64{SlotA, SlotB} {
		st.Ours = st.Ours || be.Uint64(b[at:]) == slotMagic
		if s := decodeSlot(b[at:]); s != nil && (st.Slot == nil || s.Sequence > st.Slot.Sequence) {
			st.Slot, st.slotAt = s, at
		}
	}
	var flushed int64
	if decodeFields(b[flushedAt:], &flushed) && flushed >= 0 {
		st.Flushed = flushed
	}
	var m IndexMark
	if decodeFields(b[indexMarkAt:], &m.Indexed, &m.Entries) && m.Indexed >= 0 && m.Entries >= 0 {
		st.Index = &m
	}
	e, sequence := Extent{Known: true}, int64(0)
	if decodeFields(b[extentAt:], &sequence, &e.Start, &e.Held.From, &e.Held.To, &e.Held.Names) && st.Slot != nil && sequence >= st.Slot.Sequence {
		st.Extent = e
	}
	var t Truncation
	if decodeFields(b[truncationAt:], &t.Sequence, &t.Offset, &t.End) && st.Slot != nil && t.Sequence == st.Slot.Sequence &&
		0 <= t.Offset && t.Offset <= t.End {
		st.Truncation = &t
	}
	st.truncationDirty = [truncationLen]byte(b[truncationAt:]) != [truncationLen]byte{}
	return st
}

const truncationLen = 3*8 + 4

func decodeSlot(b []byte) *Slot {
	var s Slot
	var magic int64
	if !decodeFields(b, s.fields(&magic)...) || magic != slotMagic {
		return nil
	}
	if s.Sequence <= 0 || s.Dispatched < 0 || s.FileEntries < 0 || s.FileEntries > MaxQueueOffset || !ValidSegmentSize(s.SegmentBytes) {
		return nil
	}
	return &s
}

// Encode returns the slot as stored.
func (s *Slot) Encode() []byte {
	magic := int64(slotMagic)
	var values []int64
	for _, field := range s.fields(&magic) {
		values = append(values, *field)
	}
	return encodeFields(nil, values...)
}

// encodeFields encodes the values and their CRC into buf's memory.
func encodeFields(buf []byte, values ...int64) []byte {
	buf = buf[:0]
	for _, v := range values {
		buf = binary.BigEndian.AppendUint64(buf, uint64(v))
	}
	return binary.BigEndian.AppendUint32(buf, crc32.ChecksumIEEE(buf))
}

// decodeFields fills the fields and reports whether the CRC after them matches.
func decodeFields(b []byte, fields ...*int64) bool {
	for i, field := range fields {
		*field = int64(binary.BigEndian.Uint64(b[8*i:]))
	}
	n := 8 * len(fields)
	return binary.BigEndian.Uint32(b[n:]) == crc32.ChecksumIEEE(b[:n])
}
