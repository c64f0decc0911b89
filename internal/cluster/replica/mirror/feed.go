package mirror

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

const (
	maxChunkSize = 256 << 10
	// opReserve is the free space that a chunk needs for one more step: a rename, or the start of a write.
	opReserve = 4 * (opHeaderSize + 2*maxNameSize)
)

var errFeedClosed = errors.New("the feed of state files is closed")

// A Chunk is a part of the stream, for one call of [Target.Apply].
type Chunk struct {
	// Data has at most 256 KiB, and is valid until the next call of Next.
	Data []byte
	// Sequence is the last change that the slave has once it has applied Data; 0 until the snapshot is complete.
	Sequence uint64
	// LogEnd is the offset up to which the slave must have the log before it applies Data.
	LogEnd int64
}

// A Feed produces the stream for one slave: a snapshot of the Replicated files, then their changes.
type Feed struct {
	source   *Source
	ready    func()
	verified bool // only Next uses it

	// Source.mu guards the rest.
	snapshot *snapshot // nil once it is complete
	queue    []*change
	sent     int // bytes of the write queue[0] that are in earlier chunks
	chunk    Chunk
	err      error
}

// Attach starts a feed. ready is called whenever Next may have more to return. It runs with the
// mirror's lock held, so it must neither block nor call the mirror.
func (s *Source) Attach(ready func()) *Feed {
	f := &Feed{source: s, ready: ready}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.snapshot, f.err = newSnapshot(s.store); f.err == nil {
		f.snapshot.notes = slices.Sorted(maps.Keys(s.expected))
		s.buffer.feeds = append(s.buffer.feeds, f)
	}
	ready()
	return f
}

// Next returns the next chunk, or false if the slave has been given everything. It never waits for changes.
// An error, such as ErrOverflow, ends the feed.
func (f *Feed) Next() (c Chunk, ok bool, err error) {
	c, ok, err = f.next()
	if err == nil && c.Sequence > 0 && !f.verified { // the chunk commits the snapshot
		if err := f.source.checkSnapshot(); err != nil {
			f.Close()
			return Chunk{}, false, err
		}
		f.verified = true
	}
	return c, ok, err
}

func (f *Feed) next() (c Chunk, ok bool, err error) {
	s := f.source
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.err != nil {
		return Chunk{}, false, f.err
	}
	f.chunk.Data = f.chunk.Data[:0]
	if err := f.fill(); err != nil {
		s.buffer.drop(f, err)
		return Chunk{}, false, err
	}
	return f.chunk, len(f.chunk.Data) > 0, nil
}

// Close ends the feed and frees its share of the buffer.
func (f *Feed) Close() {
	f.source.mu.Lock()
	defer f.source.mu.Unlock()
	if f.err == nil {
		f.source.buffer.drop(f, errFeedClosed)
	}
}

// fill adds the queued changes to the chunk, and then the next part of the snapshot.
func (f *Feed) fill() error {
	if f.snapshot != nil && !f.snapshot.begun {
		f.snapshot.begun = true
		f.chunk.add(op{kind: opBegin})
	}
	for len(f.queue) > 0 {
		if f.chunk.full() {
			return nil
		}
		if err := f.addChange(f.queue[0]); err != nil {
			return err
		}
	}
	if f.snapshot == nil {
		return nil
	}
	complete, err := f.snapshot.copyTo(&f.chunk, f.source.expected)
	if complete {
		f.snapshot = nil
		f.chunk.Sequence, f.chunk.LogEnd = f.source.Sequence(), f.source.logEnd()
	}
	return err
}

// addChange adds as much of the first queued change as fits, and dequeues it if that is all.
func (f *Feed) addChange(c *change) error {
	o, needed := c.op, true
	if f.snapshot != nil {
		o, needed = f.snapshot.translate(o)
	} else {
		f.chunk.LogEnd = max(f.chunk.LogEnd, c.logEnd)
	}
	switch {
	case !needed:
	case o.kind == opWrite:
		p := f.chunk.addWrite(o.name, o.offset+int64(f.sent), int64(c.size-f.sent))
		if err := c.read(p, f.sent); err != nil {
			return err
		}
		if f.sent += len(p); f.sent < c.size {
			return nil
		}
	default:
		f.chunk.add(o)
	}
	if f.snapshot == nil {
		f.chunk.Sequence = c.sequence
	}
	f.queue[0], f.queue, f.sent = nil, f.queue[1:], 0
	f.source.buffer.release(c)
	return nil
}

func (c *Chunk) full() bool { return len(c.Data) > maxChunkSize-opReserve }

func (c *Chunk) add(o op) { c.Data = o.appendTo(c.Data) }

// addWrite adds a write of size bytes, or of as many as fit, and returns the space for its data.
func (c *Chunk) addWrite(name string, offset, size int64) []byte {
	header := len(c.Data)
	c.add(op{kind: opWrite, name: name, offset: offset})
	start := len(c.Data)
	n := int(min(size, int64(maxChunkSize-start)))
	binary.BigEndian.PutUint32(c.Data[header+dataSizeAt:], uint32(n))
	c.Data = slices.Grow(c.Data, n)[:start+n]
	return c.Data[start:]
}
