package seed

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
)

// A Reader reads a seed. Its memory grows only with the bytes that it has received.
type Reader struct {
	Header
	in     checksumReader
	d      decoder
	record bytes.Buffer
}

// A checksumReader computes the CRC of the bytes that were read from it.
type checksumReader struct {
	r   *bufio.Reader
	crc uint32
	one [1]byte
}

func (c *checksumReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.crc = crc32.Update(c.crc, castagnoli, b[:n])
	return n, err
}

func (c *checksumReader) ReadByte() (byte, error) {
	_, err := io.ReadFull(c, c.one[:])
	return c.one[0], err
}

// NewReader reads and verifies the header.
func NewReader(in io.Reader) (*Reader, error) {
	r := &Reader{in: checksumReader{r: bufio.NewReaderSize(in, bufferBytes)}}
	d := &r.d
	d.r = &r.in
	var first [len(magic)]byte
	if d.fill(first[:]); string(first[:]) != magic {
		d.fail(fmt.Errorf("it begins with %q, want %q", first, magic))
	}
	r.Header = Header{
		SegmentBytes: d.integer("the segment size", checkpoint.MinSegmentBytes, checkpoint.MaxSegmentBytes),
		CRCFrom:      d.integer("the start of record CRCs", 0, math.MaxInt64),
		Packed:       d.integer("the queue layout", 0, 1) == 1,
	}
	if r.verifyChecksum(); !checkpoint.ValidSegmentSize(r.SegmentBytes) {
		d.fail(fmt.Errorf("the segment size %d is not a multiple of %d", r.SegmentBytes, checkpoint.PageSize))
	}
	return r, r.err()
}

func (r *Reader) err() error {
	if r.d.err != nil {
		return fmt.Errorf("cannot read the seed: %w", r.d.err)
	}
	return nil
}

func (r *Reader) verifyChecksum() {
	want := r.in.crc
	var got [4]byte
	if r.d.fill(got[:]); binary.BigEndian.Uint32(got[:]) != want {
		r.d.fail(errors.New("wrong checksum"))
	}
}

// Read reads the rest of the seed, up to the end of the input. It calls put with each file, and put
// must read its records once or fail.
func (r *Reader) Read(put func(f held.File, records held.Source) error) (Trailer, error) {
	d := &r.d
	var end int64 // of the last file
	for {
		f := held.File{Bytes: d.integer("the size of a file", 0, checkpoint.MaxSegmentBytes)}
		if f.Bytes == 0 {
			return r.readTrailer(end)
		}
		f.From = d.integer("the start of a file", end, MaxLogOffset)
		if f.To = d.integer("the end of a file", f.From+f.Bytes, MaxLogOffset); d.err != nil {
			return Trailer{}, r.err()
		}
		if err := put(f, func(add func(*message.View) bool) error { return r.readRecords(f, add) }); err != nil {
			return Trailer{}, err
		}
		end = f.To
	}
}

func (r *Reader) readRecords(f held.File, add func(*message.View) bool) error {
	var v message.View
	var head [4]byte
	for left, after := f.Bytes, f.From; left > 0; {
		r.d.fill(head[:])
		size := int64(binary.BigEndian.Uint32(head[:]))
		if size <= int64(len(head)) || size > min(left, r.SegmentBytes) {
			r.d.fail(fmt.Errorf("the record after log offset %d has an impossible size of %d bytes", after, size))
			break
		}
		r.record.Reset()
		r.record.Write(head[:])
		_, err := io.CopyN(&r.record, &r.in, size-int64(len(head)))
		r.d.fail(err)
		if v, err = message.ViewOf(r.record.Bytes()); err != nil || v.PhysicalOffset() < after || v.PhysicalOffset() > f.To-size || !v.Intact() {
			r.d.fail(fmt.Errorf("the record after log offset %d is damaged or misplaced", after))
		}
		if r.d.err != nil || !add(&v) {
			break
		}
		left, after = left-size, v.PhysicalOffset()+size
	}
	return r.err()
}

func (r *Reader) readTrailer(filesEnd int64) (Trailer, error) {
	d := &r.d
	t := Trailer{
		Start:      d.integer("the log's start", filesEnd, MaxLogOffset),
		StoreTime:  d.integer("the store time", 0, math.MaxInt64),
		Tombstones: make(map[string]int64),
	}
	for n := d.integer("the number of tombstones", 0, math.MaxInt32); n > 0 && d.err == nil; n-- {
		topic := d.topic()
		t.Tombstones[topic] = d.integer("a tombstone", 0, MaxLogOffset)
	}
	for n := d.integer("the number of queues", 0, math.MaxInt32); n > 0 && d.err == nil; n-- {
		first := d.position()
		t.Queues = append(t.Queues, Bounds{first, d.integer("the end of a queue", max(first.Offset, 1), checkpoint.MaxQueueOffset)})
	}
	if r.verifyChecksum(); t.Start == 0 && len(t.Queues) > 0 {
		d.fail(errors.New("it has queues before log offset 0"))
	}
	if d.err == nil {
		if _, err := r.in.ReadByte(); err == nil {
			d.fail(errors.New("data follows its end"))
		} else if !errors.Is(err, io.EOF) {
			d.fail(err)
		}
	}
	return t, r.err()
}
