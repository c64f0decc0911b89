package held

import (
	"encoding/binary"
	"hash/crc32"
	"sort"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	stride   = 4096 // bytes of records for each entry
	entryLen = 16
)

// A Content is the bytes of a file. Where they are mapped, callers of its methods need
// segment.PanicOnFault.
type Content struct {
	File
	index, records []byte
	mapped         []byte // both, if a Set has mapped them
}

// Content takes data for the bytes of f, which may be damaged or cut short.
func (f File) Content(data []byte) Content {
	n, end := min(f.indexLen(), int64(len(data))), min(f.Size(), int64(len(data)))
	return Content{File: f, index: data[:n], records: data[n:end]}
}

func appendEntry(b []byte, offset, position int64) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(offset))
	b = binary.BigEndian.AppendUint32(b, uint32(position))
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b[len(b)-12:]))
}

// entry returns the last entry up to i that is whole, or else the file's beginning.
func (c *Content) entry(i int) (offset int64, position int) {
	for ; i >= 0; i-- {
		if offset, position, ok := c.parseEntry(i); ok {
			return offset, position
		}
	}
	return c.From, 0
}

func (c *Content) parseEntry(i int) (offset int64, position int, ok bool) {
	var fault error
	defer segment.CatchFault(&fault)
	b, be := c.index[i*c.entryLen():], binary.BigEndian
	position = int(min(be.Uint32(b[8:]), uint32(len(c.records))))
	return int64(be.Uint64(b)), position, be.Uint32(b[12:]) == crc32.ChecksumIEEE(b[:12])
}

// seek returns the position of a record shortly before the one at a log offset, or its own.
func (c *Content) seek(offset int64) int {
	i := sort.Search(len(c.index)/c.entryLen(), func(i int) bool {
		at, _ := c.entry(i)
		return at > offset
	})
	_, position := c.entry(i - 1)
	return position
}

// Record finds the record of a log offset; its CRC is for the caller to compare. The error
// wraps segment.ErrFault: the device did not read where the record may be.
func (c *Content) Record(offset int64) (v message.View, ok bool, err error) {
	if v, ok = c.hopTo(offset); ok {
		return v, true, nil
	}
	c.Each(offset, func(first *message.View) bool {
		v, ok = *first, first.PhysicalOffset() == offset
		return false
	}, func(d Damage) bool {
		err = d.Fault
		return true
	})
	if ok {
		err = nil
	}
	return v, ok, err
}

// hopTo is Record where nothing on the way is damaged.
func (c *Content) hopTo(offset int64) (v message.View, ok bool) {
	var err error
	defer segment.CatchFault(&err)
	if c.Compressed > 0 {
		return c.findInBlocks(c.seek(offset), offset)
	}
	return findRecord(c.records[c.seek(offset):], offset)
}

// findRecord searches consecutive records for the one at a log offset.
func findRecord(records []byte, offset int64) (v message.View, ok bool) {
	for ; v.Reset(records) == nil && v.PhysicalOffset() <= offset; records = records[v.Size():] {
		if v.PhysicalOffset() == offset {
			return v, true
		}
	}
	return message.View{}, false
}

// Damage is a range of log offsets of which the file had records that are not whole any more.
type Damage struct {
	From, To int64
	Fault    error // set when the device did not read them
}

// Each calls record with the intact records from a log offset on, and damage with what it
// passes between them, until one of them returns false.
func (c *Content) Each(from int64, record func(*message.View) bool, damage func(Damage) bool) {
	d, damaged := Damage{From: c.From}, false
	var v message.View
	for at := c.seek(from); at < len(c.records); {
		records, next, fault := c.unit(at, d.From)
		if fault != nil {
			d.Fault, next = fault, c.nextPage(at)
		}
		damaged, at = damaged || records == nil, next
		for len(records) > 0 {
			if !c.follows(records, d.From, &v) {
				damaged = true
				break
			}
			d.To = v.PhysicalOffset()
			if damaged && d.To > from && !damage(d) || d.To >= from && !record(&v) {
				return
			}
			d, damaged, records = Damage{From: d.To + int64(v.Size())}, false, records[v.Size():]
		}
	}
	if d.To = c.To; damaged || int64(len(c.index)+len(c.records)) < c.Size() {
		damage(d)
	}
}

// pageSize is what a device reads, or does not, at least.
const pageSize = 4096

// nextPage returns the position at which the file's next page begins, or its end.
func (c *Content) nextPage(position int) int {
	return min(position+pageSize-(len(c.index)+position)%pageSize, len(c.records))
}

// unit returns the intact record at a position, or the records of the intact block, or else nil.
// next is the position to try after it. A record must come after a log offset.
func (c *Content) unit(position int, after int64) (records []byte, next int, fault error) {
	defer segment.CatchFault(&fault)
	if c.Compressed > 0 {
		records, next = c.blockRecords(position)
		return records, next, nil
	}
	var v message.View
	if c.follows(c.records[position:], after, &v) && v.Intact() {
		return v.Bytes(), position + v.Size(), nil
	}
	return nil, position + 1, nil
}

// follows sets v to the record at the start of data, and tells whether there is one that can follow a log offset.
func (c *Content) follows(data []byte, after int64, v *message.View) bool {
	if _, magic, _ := message.Head(data); magic != message.MagicV1 && magic != message.MagicV2 {
		return false
	}
	return v.Reset(data) == nil && after <= v.PhysicalOffset() && v.PhysicalOffset() < c.To
}
