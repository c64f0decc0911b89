package consumequeue

import (
	"sync"
	"sync/atomic"
)

const (
	readAheadWindows = 64
	windowEntries    = 512
)

// A readAhead keeps the next entries of the queues whose readers have a backlog, so that most of
// their reads need no system call. It is a direct-mapped cache of at most 640 KiB.
type readAhead struct {
	version atomic.Int64
	windows [readAheadWindows]window
}

// A window is a copy of some consecutive entries of one queue.
type window struct {
	mu      sync.Mutex // nobody waits for it, because it is held across a read from the disk
	queue   *Queue
	version int64 // of the readAhead, before the entries and the queue's bounds were read
	first   int64 // queue offset
	entries []byte
}

// invalidate discards all windows. It must follow every change of a queue's entries other than an append.
func (a *readAhead) invalidate() { a.version.Add(1) }

// readEntriesAhead is readEntries for a reader that is likely to continue after these entries.
func (s *Store) readEntriesAhead(q *Queue, at int64, buf []byte) (int, error) {
	w := &s.readAhead.windows[(q.topic.hash+uint32(q.id))%readAheadWindows]
	if !w.mu.TryLock() {
		return s.readEntries(q, at, buf)
	}
	defer w.mu.Unlock()
	version := s.readAhead.version.Load()
	if w.queue != q || w.version != version || at < w.first || at-w.first >= int64(len(w.entries)/EntrySize) {
		backlog := min(q.DispatchedMax()-at, windowEntries)
		if backlog*EntrySize <= int64(len(buf)) {
			return s.readEntries(q, at, buf)
		}
		if w.entries == nil {
			w.entries = make([]byte, windowEntries*EntrySize)
		}
		n, err := s.readEntries(q, at, w.entries[:backlog*EntrySize])
		if w.queue = nil; err != nil || n == 0 { // the error may concern only later entries
			return s.readEntries(q, at, buf)
		}
		w.queue, w.version, w.first, w.entries = q, version, at, w.entries[:n*EntrySize]
	}
	return copy(buf, w.entries[(at-w.first)*EntrySize:]) / EntrySize, nil
}
