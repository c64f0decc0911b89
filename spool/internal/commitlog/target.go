package commitlog

import (
	"strings"
	"sync"
	"sync/atomic"
)

// A Queue is a consume queue, as far as the log knows it.
type Queue interface {
	Topic() string
	ID() int32
}

// A Target assigns the offsets of one queue. The log does this under its append lock, so an offset
// is taken only by a record that was written.
type Target struct {
	MarkedEnd atomic.Int64 // see spool.Queue.MarkedEnd

	log   *Log
	queue Queue
	next  int64 // guarded by writer.mu
	added int32 // bytes that tail lacks within advanceTails; guarded by writer.mu
	valid bool  // the queue's topic and id can be a path

	mu   sync.Mutex
	tail Tail
}

// A Tail is the end of a queue as appends see it. It is ahead of the queue's maximum offset while
// messages are being committed and dispatched. It is not updated for light queues or by raw appends.
type Tail struct {
	Next  int64 // offset of the next message
	Bytes int64 // of the records appended since the spool was opened or the topic was deleted
}

// Bind connects a zero Target to its log and queue.
func (t *Target) Bind(l *Log, q Queue) {
	t.log, t.queue, t.valid = l, q, ValidTopic(q.Topic()) && q.ID() >= 0
}

// Queue returns the queue given to Bind.
func (t *Target) Queue() Queue { return t.queue }

// Tail returns the queue's end without waiting for a running append.
func (t *Target) Tail() Tail {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tail
}

// Reset sets the offset of the next message. It may be called only in recovery or inside PauseAppends.
func (t *Target) Reset(next int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next, t.tail = next, Tail{Next: next}
	t.MarkedEnd.Store(0)
}

// Advance makes the offset of the next message at least next.
func (t *Target) Advance(next int64) {
	if t.Tail().Next >= next {
		return
	}
	t.log.PauseAppends(func() {
		if t.next < next {
			t.Reset(next)
		}
	})
}

// advanceTails updates the tails after the entries [from, to) were written. It locks each queue once.
func (b *Batch) advanceTails(from, to int) {
	run := b.entries[from:to] // within one segment, so its bytes fit into an int32
	for i := range run {
		if e := &run[i]; e.queued {
			e.target.added += int32(e.end - e.start)
		}
	}
	for i := len(run) - 1; i >= 0; i-- {
		if t := run[i].target; t.added > 0 && run[i].queued {
			t.mu.Lock()
			t.tail = Tail{Next: b.Result(from+i).QueueOffset + 1, Bytes: t.tail.Bytes + int64(t.added)}
			if b.marked {
				t.MarkedEnd.Store(t.tail.Next)
			}
			t.mu.Unlock()
			t.added = 0
		}
	}
}

// ValidTopic reports whether name can be a directory inside the store. The inputs decide which names clients may use.
func ValidTopic(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= 255 && !strings.ContainsAny(name, "/\\\x00")
}
