package pack

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// The catalog file:
//
//	magic "SLUICEQ\1" 8
//	frame: length of what follows the CRC 4 | CRC-32C 4 | sequence 8 | entries
//	entry: number | name length | name | ID | min | max - min | origin | first |
//	       from | blocks | place, as often
//
// Numbers of an entry are varints. A name is there in the queue's first entry only, else
// its length is 0 and the ID is left out. The places are those of the queue's blocks
// from block from on; blocks before first are given back. The first frame names every
// queue. The CRC goes on from that of the frame before, so that nothing an earlier
// catalog left behind the last frame can pass for one.
const (
	catalogMagic = 0x534C554943455101 // "SLUICEQ\1"
	magicLen     = 8
	frameHead    = 8
	sequenceLen  = 8
)

// ErrDamaged tells that the files do not say what the queues were at a checkpoint.
// They have to be made anew from the log.
var ErrDamaged = errors.New("packed queues are damaged")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendEntry writes what changed of a queue, or all of it.
func (q *Queue) appendEntry(b []byte, whole bool) []byte {
	b = binary.AppendUvarint(b, uint64(q.number))
	from := max(q.known, q.first)
	if whole {
		from = q.first
	}
	if whole || !q.named {
		b = binary.AppendUvarint(b, uint64(len(q.Topic)))
		b = append(b, q.Topic...)
		b = binary.AppendUvarint(b, uint64(q.ID))
	} else {
		b = append(b, 0)
	}
	for _, v := range []int64{q.min, q.max - q.min, q.origin, int64(q.first), int64(from), int64(q.end() - from)} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	for _, p := range q.blocks[from-q.first:] {
		b = binary.AppendUvarint(b, uint64(p))
	}
	return b
}

// appendFrame writes a frame behind the one that chain is the CRC of.
func appendFrame(b []byte, chain uint32, sequence int64, entries []byte) ([]byte, uint32) {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, uint32(sequenceLen+len(entries)))
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint64(b, uint64(sequence))
	b = append(b, entries...)
	chain = crc32.Update(chain, castagnoli, b[start:start+4])
	chain = crc32.Update(chain, castagnoli, b[start+frameHead:])
	binary.BigEndian.PutUint32(b[start+4:], chain)
	return b, chain
}

// A journal is what a catalog says up to some checkpoint.
type journal struct {
	queues   []*Queue // by number
	sequence int64    // of the last frame that was read, -1 for none
	end      int64    // of that frame in the file
	chain    uint32
}

// read reads the frames of a catalog up to a sequence, as far as they are whole.
func read(data []byte, upTo int64) (j journal, err error) {
	j.sequence = -1
	if len(data) < magicLen || binary.BigEndian.Uint64(data) != catalogMagic {
		return j, fmt.Errorf("%w: the catalog does not begin as one", ErrDamaged)
	}
	for j.end = magicLen; ; {
		rest := data[j.end:]
		if len(rest) < frameHead+sequenceLen {
			return j, nil
		}
		length, sum := int64(binary.BigEndian.Uint32(rest)), binary.BigEndian.Uint32(rest[4:])
		if length < sequenceLen || length > int64(len(rest)-frameHead) {
			return j, nil
		}
		body := rest[frameHead : frameHead+length]
		chain := crc32.Update(crc32.Update(j.chain, castagnoli, rest[:4]), castagnoli, body)
		sequence := int64(binary.BigEndian.Uint64(body))
		if chain != sum || sequence > upTo || sequence <= j.sequence {
			return j, nil
		}
		if err := j.apply(body[sequenceLen:]); err != nil {
			return j, err
		}
		j.sequence, j.chain, j.end = sequence, chain, j.end+frameHead+length
	}
}

// A fields reads varints one after the other, and remembers that one was missing.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) next(limit int64) int64 {
	v, n := binary.Uvarint(f.rest)
	if n <= 0 || v > uint64(limit) {
		f.bad, f.rest = true, nil
		return 0
	}
	f.rest = f.rest[n:]
	return int64(v)
}

func (f *fields) text(n int64) string {
	if n > int64(len(f.rest)) {
		f.bad, f.rest = true, nil
		return ""
	}
	s := string(f.rest[:n])
	f.rest = f.rest[n:]
	return s
}

const (
	maxName   = 255
	maxOffset = 1 << 50
)

func (j *journal) apply(entries []byte) error {
	for f := (fields{rest: entries}); len(f.rest) > 0; {
		q, err := j.queue(&f)
		if err == nil {
			err = q.apply(&f)
		}
		if f.bad {
			err = fmt.Errorf("%w: an entry of the catalog ends early", ErrDamaged)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// queue returns the queue that an entry is of.
func (j *journal) queue(f *fields) (*Queue, error) {
	number := f.next(int64(len(j.queues)))
	if name := f.next(maxName); name > 0 {
		q := &Queue{Topic: f.text(name), ID: int32(f.next(1<<31 - 1)), number: uint32(number), listed: true, named: true}
		if number != int64(len(j.queues)) {
			return nil, fmt.Errorf("%w: queue %d is named twice", ErrDamaged, number)
		}
		if number > 0 && j.queues[number-1].Topic == q.Topic { // a topic's queues share one string
			q.Topic = j.queues[number-1].Topic
		}
		j.queues = append(j.queues, q)
		return q, nil
	}
	if number == int64(len(j.queues)) {
		return nil, fmt.Errorf("%w: queue %d has no name", ErrDamaged, number)
	}
	return j.queues[number], nil
}

func (q *Queue) apply(f *fields) error {
	q.min = f.next(maxOffset)
	q.max = q.min + f.next(maxOffset)
	q.origin = f.next(maxOffset)
	first, from := int(f.next(1<<31-1)), int(f.next(1<<31-1))
	more := f.next(int64(len(f.rest))) // each takes a byte at least
	kept := q.blocks
	if from > first {
		if first < q.first || from > q.first+len(kept) {
			return fmt.Errorf("%w: queue %s/%d goes on behind block %d, it ends with %d", ErrDamaged, q.Topic, q.ID, from, q.first+len(kept))
		}
		kept = kept[first-q.first : from-q.first]
	} else {
		kept = kept[:0]
	}
	q.first, q.blocks = first, kept
	for range more {
		q.blocks = append(q.blocks, place(f.next(1<<32-1)))
	}
	q.known = q.end()
	_, _, begins := q.find(q.min)
	_, _, ends := q.find(q.max - 1)
	if q.max > q.min && !(begins && ends) {
		return fmt.Errorf("%w: queue %s/%d has no blocks for its messages", ErrDamaged, q.Topic, q.ID)
	}
	return nil
}
