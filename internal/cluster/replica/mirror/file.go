package mirror

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/spool/segment"
)

// An inode follows an open Replicated file through renames. Source.mu guards it.
type inode struct {
	name    string // empty once the file is removed or replaced
	handles int

	// reader is open while there are deferred writes, whose data the feeds read from the file.
	reader      segment.File
	deferred    []*change // oldest first
	deferredEnd int64     // no deferred write extends beyond this offset
}

// openInode counts one more handle of the file rel. It needs mu.
func (s *Source) openInode(rel string) *inode {
	n := s.inodes[rel]
	if n == nil {
		n = &inode{name: rel}
		s.inodes[rel] = n
	}
	n.handles++
	return n
}

// unlink stops recording changes made through open handles of the file that had the name rel. It needs mu.
func (s *Source) unlink(rel string) {
	if n := s.inodes[rel]; n != nil {
		n.name = ""
		delete(s.inodes, rel)
	}
}

// A file is an open Replicated file on the master.
type file struct {
	segment.File
	view   view
	inode  *inode
	closed bool
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	s, n := f.view.source, f.inode
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffer.preserve(n, off, off+int64(len(p)))
	written, err := f.File.WriteAt(p, off)
	if written == 0 || n.name == "" {
		return written, err
	}
	c := &change{op: op{kind: opWrite, name: n.name, offset: off}, size: written}
	switch {
	case len(s.buffer.feeds) == 0:
	case s.buffer.shouldDefer(c) && s.openReader(n):
		c.deferTo(n)
	default:
		c.data = bytes.Clone(p[:written])
	}
	s.publish(c)
	return written, err
}

func (f *file) Truncate(size int64) error {
	s, n := f.view.source, f.inode
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffer.preserve(n, size, maxFileSize)
	err := f.File.Truncate(size)
	if err == nil && n.name != "" {
		s.record(op{kind: opTruncate, name: n.name, offset: size})
	}
	return err
}

// FillZeros and PunchHole are rejected, because slaves have no such operations.

func (*file) FillZeros(int64, int64) error { return errors.ErrUnsupported }
func (*file) PunchHole(int64, int64) error { return errors.ErrUnsupported }

// Sync records the sync first, so that master and slaves perform it in parallel.
func (f *file) Sync() error {
	s := f.view.source
	s.mu.Lock()
	name := f.inode.name
	var seq uint64
	if name != "" {
		seq = s.record(op{kind: opSync, name: name})
	}
	s.mu.Unlock()
	if err := f.File.Sync(); err != nil || !f.view.waits || isCursorFile(name) || isTemporary(name) {
		return err
	}
	if err := s.await(seq); err != nil {
		return fmt.Errorf("replicate %s: %w", s.store.path(name), err)
	}
	return nil
}

func (f *file) Close() error {
	s := f.view.source
	s.mu.Lock()
	if !f.closed {
		f.closed = true
		s.closeInode(f.inode)
	}
	s.mu.Unlock()
	return f.File.Close()
}

// closeInode counts one handle less. It needs mu.
func (s *Source) closeInode(n *inode) {
	if n.handles--; n.handles == 0 {
		delete(s.inodes, n.name)
	}
}

// openReader opens n.reader, unless it is open, and reports success. It needs mu.
func (s *Source) openReader(n *inode) bool {
	if n.reader == nil {
		f, err := s.store.fs.Open(s.store.path(n.name))
		if err != nil {
			return false // the caller copies the data instead
		}
		n.reader = &reader{File: f, source: s, inode: s.openInode(n.name)}
		s.buffer.bytes += readerCost
	}
	return true
}

// A reader is the handle through which deferred writes are read. It keeps the inode in Source.inodes,
// so that a later opener of the file finds those writes.
type reader struct {
	segment.File
	source *Source
	inode  *inode
}

// Close needs Source.mu.
func (r *reader) Close() error {
	r.source.closeInode(r.inode)
	r.source.buffer.bytes -= readerCost
	return r.File.Close()
}
