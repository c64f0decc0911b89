package index

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// chunkSlots are the slots that are read and written together.
	chunkSlots = 1024
	// maxPending is the number of entries kept in memory before they are written.
	maxPending = 16 << 10
)

type chunk struct {
	slots *[chunkSlots]int32 // allocated apart: with dirty, they would take a size class that is 19 % larger
	dirty bool
}

// A file is one index file. The last one of an index is open and grows: its
// newest entries and the slots it touched are in memory.
//
// What a power cut leaves of it: the header is written only when the entries
// that it counts are durable, so they are whole; the slots are made anew from
// them. A file with another behind it is durable as a whole.
type file struct {
	path   string
	h      header
	handle segment.File // open while the file grows, else nil

	written int32 // entries below this number are in the file
	pending []byte
	chunks  []*chunk // by number; nil or missing if not in memory
	// stale slots in the file say nothing: those in memory are all there are.
	stale bool
}

// slot returns where the newest entry of a hash is noted.
func (f *file) slot(g Geometry, hash int32) (*chunk, *int32, error) {
	n := uint32(hash) % uint32(g.Slots) // a hash is never negative
	i := int32(n / chunkSlots)
	c := f.cachedChunk(i)
	if c == nil {
		var err error
		if c, err = f.loadChunk(g, i); err != nil {
			return nil, nil, err
		}
		if missing := int(i) + 1 - len(f.chunks); missing > 0 {
			f.chunks = append(f.chunks, make([]*chunk, missing)...)
		}
		f.chunks[i] = c
	}
	return c, &c.slots[n%chunkSlots], nil
}

func (f *file) cachedChunk(i int32) *chunk {
	if int(i) < len(f.chunks) {
		return f.chunks[i]
	}
	return nil
}

func chunkBounds(g Geometry, i int32) (at int64, n int) {
	first := int(i) * chunkSlots
	return headerLen + int64(first)*slotLen, min(chunkSlots, g.Slots-first)
}

func (f *file) loadChunk(g Geometry, i int32) (*chunk, error) {
	c := &chunk{slots: new([chunkSlots]int32)}
	if f.stale {
		return c, nil
	}
	at, n := chunkBounds(g, i)
	var b [chunkSlots * slotLen]byte
	if _, err := f.handle.ReadAt(b[:n*slotLen], at); err != nil {
		return nil, err
	}
	for j := range n {
		c.slots[j] = int32(binary.BigEndian.Uint32(b[j*slotLen:]))
	}
	return c, nil
}

// add notes one hash of the record at a log offset in the slot of that hash.
func (f *file) add(slot *int32, hash int32, offset, ms int64) {
	if f.h.next == 1 {
		f.h.beginTime, f.h.beginOffset = ms, offset
	}
	older := *slot
	if older <= 0 || older >= f.h.next {
		older = 0
		f.h.used++
	}
	f.pending = entry{hash, offset, f.h.secondsAfter(ms), older}.append(f.pending)
	*slot = f.h.next
	f.h.next++
	f.h.endTime, f.h.endOffset = ms, offset
}

// entry reads an entry of the file that grows.
func (f *file) entry(g Geometry, n int32) (entry, error) {
	if n >= f.written {
		return parseEntry(f.pending[(n-f.written)*entryLen:]), nil
	}
	return readEntry(f.handle, g, n)
}

func readEntry(h segment.File, g Geometry, n int32) (entry, error) {
	var b [entryLen]byte
	if _, err := h.ReadAt(b[:], g.entryAt(n)); err != nil {
		return entry{}, err
	}
	return parseEntry(b[:]), nil
}

func (f *file) writeEntries(g Geometry) error {
	if len(f.pending) == 0 {
		return nil
	}
	if _, err := f.handle.WriteAt(f.pending, g.entryAt(f.written)); err != nil {
		return err
	}
	f.written, f.pending = f.h.next, f.pending[:0]
	return nil
}

// writeSlots writes what changed. After that the slots need not stay in memory.
func (f *file) writeSlots(g Geometry) error {
	var b [chunkSlots * slotLen]byte
	for i, c := range f.chunks {
		if c == nil || !c.dirty && !f.stale {
			continue
		}
		at, n := chunkBounds(g, int32(i))
		for j := range n {
			binary.BigEndian.PutUint32(b[j*slotLen:], uint32(c.slots[j]))
		}
		if _, err := f.handle.WriteAt(b[:n*slotLen], at); err != nil {
			return err
		}
		c.dirty = false
	}
	return nil
}

// sync makes the entries durable, and then the header that counts them.
func (f *file) sync(g Geometry) error {
	if err := f.writeEntries(g); err != nil {
		return err
	}
	if err := f.handle.Sync(); err != nil {
		return fmt.Errorf("%w: %w", errUnsynced, err)
	}
	if _, err := f.handle.WriteAt(f.h.encode(), 0); err != nil {
		return err
	}
	if err := f.handle.Sync(); err != nil {
		return fmt.Errorf("%w: %w", errUnsynced, err)
	}
	return nil
}

// errUnsynced: a sync failed, and what the file holds is not known any more.
var errUnsynced = errors.New("index file was not synced")

// scanBytes is how much of a file is read at a time when its slots are made anew.
const scanBytes = 1 << 20

// rebuild makes the slots anew from the entries of records before the log offset
// end; later ones are dropped, and so is what cannot be an entry.
func (f *file) rebuild(g Geometry, end int64) error {
	count := f.h.next
	f.h.next, f.h.used, f.written = 1, 0, 1
	f.chunks, f.stale, f.pending = nil, true, nil
	buf := make([]byte, scanBytes/entryLen*entryLen)
	last := f.h
	for n := int32(1); n < count; {
		part := buf[:min(int64(len(buf)), int64(count-n)*entryLen)]
		if _, err := f.handle.ReadAt(part, g.entryAt(n)); err != nil {
			return err
		}
		for ; len(part) > 0; part = part[entryLen:] {
			e := parseEntry(part)
			if e.hash < 0 || e.offset < last.endOffset && n > 1 || e.offset < 0 || e.offset >= end || e.seconds < 0 {
				return f.finishRebuild(g, last)
			}
			c, slot, err := f.slot(g, e.hash)
			if err != nil {
				return err
			}
			if *slot == 0 {
				f.h.used++
			}
			*slot, c.dirty = n, true
			n++
			if last.next = n; n == 2 {
				last.beginOffset = e.offset
			}
			last.endOffset = e.offset
			last.endTime = f.h.beginTime + int64(e.seconds)*1000
		}
	}
	return f.finishRebuild(g, last)
}

func (f *file) finishRebuild(g Geometry, h header) error {
	h.used, h.endTime = f.h.used, max(h.endTime, h.beginTime)
	if h.next == 1 {
		h = header{next: 1}
	}
	f.h, f.written = h, h.next
	return f.clearSlots(g)
}

// clearSlots gives every slot of the file its place in memory, so that old ones
// there are overwritten when slots are written.
func (f *file) clearSlots(g Geometry) error {
	zeros := make([]byte, chunkSlots*slotLen)
	for i := int32(0); int(i)*chunkSlots < g.Slots; i++ {
		if f.cachedChunk(i) != nil {
			continue
		}
		at, n := chunkBounds(g, i)
		b := make([]byte, n*slotLen)
		if _, err := f.handle.ReadAt(b, at); err != nil {
			return err
		}
		if string(b) != string(zeros[:len(b)]) {
			if _, err := f.handle.WriteAt(zeros[:len(b)], at); err != nil {
				return err
			}
		}
	}
	return nil
}
