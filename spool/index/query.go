package index

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/sluicemq/sluice/spool/segment"
)

// A Query asks for the records with a key.
type Query struct {
	Hash       int32
	Begin, End int64 // store time, ms, both inclusive
	// TimeFalls says that store time is not known to rise through the log: then
	// no entry is a reason not to look at older ones.
	TimeFalls bool
}

// slack is what an entry's time may be off: it counts whole seconds.
const slack = 1000

// lookAfter is the number of entries after which a walk looks whether it is
// still wanted.
const lookAfter = 1024

// Query calls f with the log offset of every record that may be asked for, newest
// first, until f returns false. A chain that leads nowhere, or back to where it
// was, ends there.
func (x *Index) Query(ctx context.Context, q Query, f func(offset int64) bool) error {
	x.mu.Lock()
	files := slices.Clone(x.files)
	x.mu.Unlock()
	slices.Reverse(files)
	for _, file := range files {
		more, err := x.queryFile(ctx, file, q, f)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if !more && err == nil {
			return nil
		}
	}
	return nil
}

func (x *Index) queryFile(ctx context.Context, fl *file, q Query, f func(offset int64) bool) (more bool, err error) {
	c := chain{x: x, file: fl}
	n, err := c.newest(q)
	if err != nil || n == 0 {
		return true, err
	}
	defer c.close()
	for looked := 1; n > 0 && n < c.head.next; looked++ {
		if looked%lookAfter == 0 && ctx.Err() != nil {
			return false, ctx.Err()
		}
		e, err := c.entry(n)
		if err != nil {
			return false, err
		}
		at := c.head.beginTime + int64(e.seconds)*1000
		if at+slack < q.Begin && !q.TimeFalls {
			break
		}
		if e.hash == q.Hash && e.offset >= 0 && at+slack >= q.Begin && at-slack <= q.End && !f(e.offset) {
			return false, nil
		}
		if e.older >= n { // older entries have smaller numbers: the chain is damaged
			break
		}
		n = e.older
	}
	return true, nil
}

// A chain reads the entries of one slot.
type chain struct {
	x    *Index
	file *file
	head header
	own  segment.File // opened for this query
}

// newest returns the number of the newest entry of the query's slot, 0 for none.
func (c *chain) newest(q Query) (int32, error) {
	c.x.mu.Lock()
	defer c.x.mu.Unlock()
	c.head = c.file.h
	h := &c.head
	if h.next <= 1 || !q.TimeFalls && (h.endTime+slack < q.Begin || h.beginTime-slack > q.End) {
		return 0, nil
	}
	if c.file.handle != nil {
		_, slot, err := c.file.slot(c.x.o.Geometry, q.Hash)
		if err != nil {
			return 0, err
		}
		return *slot, nil
	}
	var err error
	if c.own, err = c.x.o.FS.Open(c.file.path); err != nil {
		return 0, err
	}
	sealed := file{handle: c.own}
	_, slot, err := sealed.slot(c.x.o.Geometry, q.Hash)
	if err != nil || *slot <= 0 {
		c.close()
		return 0, err
	}
	return *slot, nil
}

func (c *chain) entry(n int32) (entry, error) {
	if c.own == nil {
		c.x.mu.Lock()
		defer c.x.mu.Unlock()
		if c.file.handle != nil {
			return c.file.entry(c.x.o.Geometry, n)
		}
		var err error // the file became full meanwhile
		if c.own, err = c.x.o.FS.Open(c.file.path); err != nil {
			return entry{}, err
		}
	}
	return readEntry(c.own, c.x.o.Geometry, n)
}

func (c *chain) close() {
	if c.own != nil {
		_ = c.own.Close()
		c.own = nil
	}
}
