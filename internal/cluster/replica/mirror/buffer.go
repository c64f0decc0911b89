package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// ErrOverflow means that a slave has fallen too far behind the changes of the state files. It needs a new feed.
var ErrOverflow = errors.New("the slave is too slow: the buffer for changes of state files is full")

// Sizes in bytes.
const (
	bufferLimit = 8 << 20  // for all feeds together
	deferAbove  = 2 << 20  // a fuller buffer defers large writes
	minDeferred = 16 << 10 // the smallest write that is deferred
	changeCost  = 192      // a change without its data, and its queue entries
	readerCost  = 64 << 10 // charged for an open file, to bound their number
)

// A change is a recorded operation that at least one feed has yet to send.
//
// A large file is written faster than any slave receives it. So a write can be deferred: its data is not
// copied, and feeds read it from the file. It is copied after all if that part of the file is about to change.
type change struct {
	op
	sequence uint64
	logEnd   int64
	size     int    // bytes written
	inode    *inode // set while the write is deferred
	feeds    int    // number of feeds that have it queued
}

func (c *change) end() int64 { return c.offset + int64(c.size) }

func (c *change) cost() int { return changeCost + len(c.data) }

func (c *change) deferTo(n *inode) {
	c.inode = n
	n.deferred = append(n.deferred, c)
	n.deferredEnd = max(n.deferredEnd, c.end())
}

// undefer detaches a deferred write from its file.
func (c *change) undefer() {
	n := c.inode
	c.inode = nil
	if i := slices.Index(n.deferred, c); i == 0 {
		n.deferred[0], n.deferred = nil, n.deferred[1:]
	} else {
		n.deferred = slices.Delete(n.deferred, i, i+1)
	}
	if len(n.deferred) == 0 {
		_ = n.reader.Close() // nothing was written through it
		n.reader, n.deferred, n.deferredEnd = nil, nil, 0
	}
}

// read fills p with the data of a write, skipping its first bytes.
func (c *change) read(p []byte, skip int) error {
	if c.inode == nil {
		copy(p, c.data[skip:])
		return nil
	}
	if n, err := c.inode.reader.ReadAt(p, c.offset+int64(skip)); n < len(p) {
		return fmt.Errorf("read back %s: %w", c.name, err)
	}
	return nil
}

// A buffer accounts for the changes in the queues of all feeds, which share them. Source.mu guards it.
type buffer struct {
	feeds []*Feed
	bytes int
}

func (b *buffer) shouldDefer(c *change) bool {
	return c.size >= minDeferred && b.bytes+c.size > deferAbove
}

// add queues c for every feed, and drops the slowest feeds while the buffer is too full.
func (b *buffer) add(c *change) {
	c.feeds = len(b.feeds)
	b.bytes += c.cost()
	for _, f := range b.feeds {
		f.queue = append(f.queue, c)
		f.ready()
	}
	for b.bytes > bufferLimit {
		b.drop(slices.MaxFunc(b.feeds, func(x, y *Feed) int { return cmp.Compare(len(x.queue), len(y.queue)) }), ErrOverflow)
	}
}

// release notes that one feed no longer needs c.
func (b *buffer) release(c *change) {
	if c.feeds--; c.feeds > 0 {
		return
	}
	b.bytes -= c.cost()
	if c.inode != nil {
		c.undefer()
	}
}

// drop ends a feed with err.
func (b *buffer) drop(f *Feed, err error) {
	b.feeds = slices.DeleteFunc(b.feeds, func(other *Feed) bool { return other == f })
	for _, c := range f.queue {
		b.release(c)
	}
	if f.snapshot != nil {
		f.snapshot.closeFile()
	}
	f.queue, f.snapshot, f.err = nil, nil, err
	f.ready()
}

// preserve copies the deferred writes that overlap [from, to) of a file, which is about to change there.
// If that is impossible, it drops the feeds that need them.
func (b *buffer) preserve(n *inode, from, to int64) {
	for from < n.deferredEnd {
		i := slices.IndexFunc(n.deferred, func(c *change) bool { return c.offset < to && from < c.end() })
		if i < 0 {
			return
		}
		c := n.deferred[i]
		if err := b.load(c); err != nil {
			for _, f := range slices.Clone(b.feeds) {
				if len(f.queue) > 0 && f.queue[0].sequence <= c.sequence {
					b.drop(f, err)
				}
			}
		}
	}
}

// load copies the data of a deferred write into memory.
func (b *buffer) load(c *change) error {
	if b.bytes+c.size > bufferLimit {
		return ErrOverflow
	}
	data := make([]byte, c.size)
	if err := c.read(data, 0); err != nil {
		return err
	}
	c.undefer()
	c.data = data
	b.bytes += len(data)
	return nil
}
