package seed

import (
	"bufio"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/sluicemq/sluice/spool/held"
)

// A seed is a header, any number of files of retained records in log order, and a trailer.
//
//	header    "SLUICES\1" 8 | segment size | CRCs from | packed | checksum 4
//	file      record bytes | from | to | records, as stored
//	trailer   0 | start | store time | number of tombstones | per tombstone: topic | log offset
//	          | number of queues | per queue: topic | queue | minimum offset | offset at start | checksum 4
//
// A checksum is the CRC-32C of all bytes before it.
const (
	magic       = "SLUICES\x01"
	bufferBytes = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A Header describes the leader's store.
type Header struct {
	SegmentBytes int64
	CRCFrom      int64 // records from this log offset on have a record CRC
	Packed       bool  // the queues have the packed layout
}

// A Trailer is the state of the queues at the log offset where the follower begins.
type Trailer struct {
	Start      int64
	StoreTime  int64            // of the leader's newest record, ms
	Tombstones map[string]int64 // log offsets by topic
	Queues     []Bounds
}

// Bounds are the part of a queue that lies before the log's start. The Position is its minimum offset.
type Bounds struct {
	Position
	End int64 // the offset of the first message at or after the log's start
}

// A Writer writes a seed. After a failed write, all its methods return that error.
type Writer struct {
	out *bufio.Writer
	crc uint32
	buf []byte
}

// NewWriter returns a Writer that has buffered the header.
func NewWriter(out io.Writer, h Header) *Writer {
	w := &Writer{out: bufio.NewWriterSize(out, bufferBytes)}
	var packed int64
	if h.Packed {
		packed = 1
	}
	_ = w.write(appendInts([]byte(magic), h.SegmentBytes, h.CRCFrom, packed)) // it fits into the buffer
	_ = w.writeChecksum()
	return w
}

func (w *Writer) write(b []byte) error {
	w.buf, w.crc = b, crc32.Update(w.crc, castagnoli, b)
	_, err := w.out.Write(b)
	return err
}

func (w *Writer) writeChecksum() error {
	return w.write(binary.BigEndian.AppendUint32(w.buf[:0], w.crc))
}

// BeginFile announces a file. Records of f.Bytes bytes in total must follow.
func (w *Writer) BeginFile(f held.File) error {
	return w.write(appendInts(w.buf[:0], f.Bytes, f.From, f.To))
}

// Record writes a record. It copies it first, so the destination never sees mapped memory, which may fault.
func (w *Writer) Record(record []byte) error { return w.write(append(w.buf[:0], record...)) }

// Finish writes the trailer and everything buffered.
func (w *Writer) Finish(t Trailer) error {
	// Flush returns the first error of these writes.
	_ = w.write(appendInts(w.buf[:0], 0, t.Start, t.StoreTime, int64(len(t.Tombstones))))
	for topic, at := range t.Tombstones {
		_ = w.write(appendInts(appendTopic(w.buf[:0], topic), at))
	}
	_ = w.write(appendInts(w.buf[:0], int64(len(t.Queues))))
	for _, q := range t.Queues {
		_ = w.write(appendInts(appendPosition(w.buf[:0], q.Position), q.End))
	}
	_ = w.writeChecksum()
	return w.out.Flush()
}
