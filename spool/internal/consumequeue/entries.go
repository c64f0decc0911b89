package consumequeue

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sort"
	"sync"
)

// ErrGone means that a queue does not have the requested offsets.
var ErrGone = errors.New("not in the queue")

// readEntries is layout.read, and retries if the layout was replaced meanwhile.
func (s *Store) readEntries(q *Queue, at int64, buf []byte) (int, error) {
	for {
		files := s.files()
		if n, err := files.read(q, at, buf); err == nil || files == s.files() {
			return n, err
		}
	}
}

// EntryAt reads one entry.
func (s *Store) EntryAt(q *Queue, at int64) (Entry, error) {
	var buf [EntrySize]byte
	if n, err := s.readEntries(q, at, buf[:]); n != 1 {
		return Entry{}, errors.Join(err, io.ErrUnexpectedEOF)
	}
	return DecodeEntry(buf[:]), nil
}

// rewriteEntry replaces a stored entry. The caller holds mu.
func (s *Store) rewriteEntry(q *Queue, at int64, e Entry) error {
	defer s.readAhead.invalidate()
	return s.files().write(q, at, AppendEntry(nil, e))
}

const entriesPerBuffer = 2048

var entryBuffers = sync.Pool{New: func() any { return new([entriesPerBuffer * EntrySize]byte) }}

// EachEntry calls f with the entries [from, to) of q. The error wraps fs.ErrNotExist if some have been removed.
func (s *Store) EachEntry(q *Queue, from, to int64, f func(e Entry)) error {
	buf := entryBuffers.Get().(*[entriesPerBuffer * EntrySize]byte)
	defer entryBuffers.Put(buf)
	for from < to {
		n, err := s.readEntries(q, from, buf[:min(to-from, entriesPerBuffer)*EntrySize])
		if err == nil && n == 0 {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return fmt.Errorf("read queue %s/%d at %d: %w", q.Topic(), q.id, from, err)
		}
		for i := range n {
			f(DecodeEntry(buf[i*EntrySize:]))
		}
		from += int64(n)
	}
	return nil
}

// Measure returns the bytes of the records at [from, to) of q, including hidden ones, and the log offset of the first.
func (s *Store) Measure(q *Queue, from, to int64) (bytes, first int64, err error) {
	if from >= to {
		return 0, 0, nil
	}
	if from < q.StoredMin() || to > q.MaxFor(from, to-from) {
		return 0, 0, ErrGone
	}
	first = -1
	err = s.EachEntry(q, from, to, func(e Entry) {
		if first < 0 {
			first = e.LogOffset
		}
		if !e.Gap {
			bytes += int64(e.Size)
		}
	})
	switch {
	case from < q.StoredMin() || to > q.DispatchedMax() || errors.Is(err, fs.ErrNotExist): // deleted just now
		return 0, 0, ErrGone
	case err != nil:
		return 0, 0, err
	}
	return bytes, first, nil
}

// search returns the first offset in [from, to) whose entry satisfies f, or to. Once f is true, it
// must be true for all later entries.
func (s *Store) search(q *Queue, from, to int64, f func(at int64, e Entry) bool) (_ int64, err error) {
	i := sort.Search(int(to-from), func(i int) bool {
		if err != nil {
			return true
		}
		var e Entry
		e, err = s.EntryAt(q, from+int64(i))
		return err != nil || f(from+int64(i), e)
	})
	return from + int64(i), err
}

// searchLogOffset returns the first offset in [from, to) whose record is at or after logOffset, or to.
func (s *Store) searchLogOffset(q *Queue, from, to, logOffset int64) (int64, error) {
	return s.search(q, from, to, func(_ int64, e Entry) bool { return e.LogOffset >= logOffset })
}

// FirstAtOrAfter returns the first offset from `from` on whose record is at or after logOffset, or
// Max. It skips the gaps that pad a queue's first file.
func (s *Store) FirstAtOrAfter(q *Queue, from, logOffset int64) (int64, error) {
	match := func(_ int64, e Entry) bool { return e.LogOffset >= logOffset && (!e.Gap || e.LogOffset != 0) }
	end := q.DispatchedMax()
	if from >= end {
		return end, nil
	}
	if e, err := s.EntryAt(q, from); err != nil || match(from, e) { // the usual case takes one read
		return from, err
	}
	return s.search(q, from, end, match)
}
