// Package archive saves messages of a stopped store in one file, and brings
// them into another store. The file says what is in it and is checked from its
// first to its last byte; both ways go on after an interruption where they were.
//
//	header   0 magic "SLUICEX\1" 8, the last byte is the version
//	         8 id 16 (random)           24 made 8 (ms since 1970)
//	        32 log begin 8 | 40 log end 8 (of the store, when it was made)
//	        48 selection length 4 | selection (JSON)
//	           CRC-32C of the header before 4
//	frame    0 record size 4 | 4 CRC-32C of size and record 4
//	         8 the record as it is in the log, without its record CRC
//	trailer  0 zeros 4 | 4 frames 8 | 12 bytes of records 8
//	        20 CRC-32C of the whole file before the trailer 4
//	        24 CRC-32C of the trailer before 4
//
// All integers are big endian. Frames are in the order of the log, apart from those of a Supplement.
package archive

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
)

const (
	magic        = 0x534C554943455801 // "SLUICEX\1"
	magicPrefix  = magic >> 8
	headerLen    = 52 // up to the selection
	frameLen     = 8  // up to the record
	trailerLen   = 28
	maxSelection = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(parts ...[]byte) uint32 { return update(0, parts...) }

// A Selection says which messages of a store are in an export.
type Selection struct {
	Topic string `json:"topic,omitempty"`
	Queue *int32 `json:"queue,omitempty"` // only this one of the topic
	Since int64  `json:"since,omitempty"` // stored at or after, ms since 1970
	// Cursor is the name of a reader: only queues that it reads, from where it
	// was on. From is where that was, by queue.
	Cursor string           `json:"cursor,omitempty"`
	From   map[string]int64 `json:"from,omitempty"`
}

// Cursors returns the names in Cursor, which may list several with commas. A queue is then read from the
// lowest position.
func (s *Selection) Cursors() []string {
	return strings.FieldsFunc(s.Cursor, func(r rune) bool { return r == ',' })
}

// Matches reports whether a message passes Topic, Queue and Since. stored is in ms since 1970.
func (s *Selection) Matches(topic string, queue int32, stored int64) bool {
	return (s.Topic == "" || s.Topic == topic) && (s.Queue == nil || *s.Queue == queue) && stored >= s.Since
}

// same tells whether somebody asks for what was asked for before. The point in
// time may be relative to the call, so the one before counts.
func (s *Selection) same(o *Selection) bool {
	queue := s.Queue == nil && o.Queue == nil || s.Queue != nil && o.Queue != nil && *s.Queue == *o.Queue
	return s.Topic == o.Topic && queue && s.Cursor == o.Cursor
}

// A Header is what an export says about itself.
type Header struct {
	ID        [16]byte
	Made      int64 // ms since 1970
	LogBegin  int64 // of the store
	LogEnd    int64
	Selection Selection
}

// Name is the id as text.
func (h *Header) Name() string { return hex.EncodeToString(h.ID[:]) }

func (h *Header) encode() ([]byte, error) {
	selection, err := json.Marshal(h.Selection)
	if err != nil {
		return nil, err
	}
	if len(selection) > maxSelection {
		return nil, fmt.Errorf("the selection takes %d bytes, at most %d", len(selection), maxSelection)
	}
	be := binary.BigEndian
	b := be.AppendUint64(make([]byte, 0, headerLen+len(selection)+4), magic)
	b = append(b, h.ID[:]...)
	b = be.AppendUint64(b, uint64(h.Made))
	b = be.AppendUint64(b, uint64(h.LogBegin))
	b = be.AppendUint64(b, uint64(h.LogEnd))
	b = be.AppendUint32(b, uint32(len(selection)))
	b = append(b, selection...)
	return be.AppendUint32(b, checksum(b)), nil
}

// What can be wrong with an export.
var (
	ErrTruncated = errors.New("the file ends early")
	ErrCorrupt   = errors.New("the bytes changed")
	ErrNoExport  = errors.New("this is no export of a spool")
)

// decodeFixed reads the header up to the selection and returns the length of
// that.
func (h *Header) decodeFixed(b []byte) (selection int, err error) {
	be := binary.BigEndian
	switch m := be.Uint64(b); {
	case m>>8 != magicPrefix:
		return 0, ErrNoExport
	case m != magic:
		return 0, fmt.Errorf("%w that this version can read: its version is %d", ErrNoExport, byte(m))
	}
	copy(h.ID[:], b[8:])
	h.Made, h.LogBegin, h.LogEnd = int64(be.Uint64(b[24:])), int64(be.Uint64(b[32:])), int64(be.Uint64(b[40:]))
	n := be.Uint32(b[48:])
	if n > maxSelection {
		return 0, fmt.Errorf("%w: a selection of %d bytes", ErrCorrupt, n)
	}
	return int(n), nil
}

// A totals is what the trailer says.
type totals struct {
	frames, bytes int64
	sum           uint32 // of all before the trailer
}

func (t totals) encode() []byte {
	be := binary.BigEndian
	b := make([]byte, 4, trailerLen)
	b = be.AppendUint64(b, uint64(t.frames))
	b = be.AppendUint64(b, uint64(t.bytes))
	b = be.AppendUint32(b, t.sum)
	return be.AppendUint32(b, checksum(b))
}
