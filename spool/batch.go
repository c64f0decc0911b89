package spool

import (
	"errors"
	"fmt"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
)

// Errors of Batch.Add.
var (
	// ErrTooLarge: the message is above MaxMessageBytes, or its record or
	// group does not fit into a segment.
	ErrTooLarge = errors.New("message too large")
	// ErrBadTopic: the topic's name cannot be stored.
	ErrBadTopic = errors.New("bad topic name")
)

// A Batch collects encoded records for one Append. It is made to be used again
// and again by one goroutine, and then allocates nothing. The zero value is
// ready.
//
//	buf      | record | record | record | ...
//	entries  | queue, start, end, group, result | ...
//
// Entries with the same group number are stored together or not at all.
type Batch struct {
	buf     []byte
	entries []entry
	groups  int32
	end     int64
	reserve reserve
	scan    keyScan
	notes   []note
	light   []lightPlace
	open    openGroup
}

// openGroup is the position at which BeginGroup was called.
type openGroup struct {
	active              bool
	entry, start, light int
}

type entry struct {
	queue      *Queue
	start, end int
	group      int32
	// queued is false for half messages and rollbacks: they take no offset.
	queued bool
	// noted is false for records that followers have to read from the log.
	noted  bool
	keys   int8 // as in a note, with hashes and tags
	hashes [notedKeys]int32
	tags   int64
	result Result
}

// A Result says what became of one message of a batch.
type Result struct {
	PhysicalOffset int64 // position in the commit log, in bytes
	QueueOffset    int64 // position in the queue
	StoreTimestamp int64 // ms since 1970
	Err            error // not stored, and why
}

// Reset empties the batch and keeps its memory.
func (b *Batch) Reset() {
	clear(b.entries)
	clear(b.light)
	b.light, b.open = b.light[:0], openGroup{}
	b.buf, b.entries, b.groups, b.end, b.reserve = b.buf[:0], b.entries[:0], 0, 0, noReserve
}

// UseReserve lets the messages that are added next in where MaxBytes refuses others, up to
// one segment beyond it, and into half of what is kept free on the disk: for what
// must be stored so that a full store can be emptied. They were stored before, so
// MaxMessageBytes does not count for them. Reset takes the permission back.
func (b *Batch) UseReserve() { b.reserve = oneSegment }

// ReplaceOlder is UseReserve up to half of MaxBytes beyond it, and at least two segments, for
// copies of older messages whose files can only go when there are such of all that is needed.
func (b *Batch) ReplaceOlder() { b.reserve = halfTheLog }

// Len is the number of messages added.
func (b *Batch) Len() int { return len(b.entries) }

// Size is the number of bytes of the records added.
func (b *Batch) Size() int { return len(b.buf) }

// Record returns the queue of message i and the bytes of its record.
func (b *Batch) Record(i int) (q *Queue, size int) {
	e := &b.entries[i]
	return e.queue, e.end - e.start
}

// Result is what Append did with message i.
func (b *Batch) Result(i int) Result { return b.entries[i].result }

// End is the log offset after the batch's last stored message: what
// WaitDurable takes. It is 0 when nothing was stored.
func (b *Batch) End() int64 { return b.end }

// Add encodes m for q and returns its index in the batch. Topic and queue
// number are q's; a missing store host is the spool's. m is not kept. On error
// nothing is added.
func (b *Batch) Add(q *Queue, m *message.Message) (int, error) {
	if err := b.encode(q, m); err != nil {
		return 0, err
	}
	if !b.open.active {
		b.groups++
	}
	return len(b.entries) - 1, nil
}

// BeginGroup starts a group: the messages that Add and AddLight add until EndGroup are stored in
// one segment, all or none of them. Groups do not nest.
func (b *Batch) BeginGroup() {
	b.open = openGroup{active: true, entry: len(b.entries), start: len(b.buf), light: len(b.light)}
}

// EndGroup completes the group and returns the index of its first message. If cause is not nil, or
// the group does not fit into a segment, it removes the group and returns the error.
func (b *Batch) EndGroup(cause error) (first int, err error) {
	g := b.open
	b.open = openGroup{}
	if len(b.entries) == g.entry {
		return g.entry, cause
	}
	if first, err = b.endGroup(b.entries[g.entry].queue, g.entry, g.start, cause); err != nil {
		clear(b.light[g.light:])
		b.light = b.light[:g.light]
	}
	return first, err
}

// AddGroup adds messages that get consecutive offsets in one segment, all or
// none of them, and returns the index of the first.
func (b *Batch) AddGroup(q *Queue, ms []message.Message) (first int, err error) {
	first, start := len(b.entries), len(b.buf)
	for i := range ms {
		if err = b.encode(q, &ms[i]); err != nil {
			break
		}
	}
	return b.endGroup(q, first, start, err)
}

// endGroup completes the group that begins at entry first and byte start, or removes it after an error.
func (b *Batch) endGroup(q *Queue, first, start int, err error) (int, error) {
	if size := len(b.buf) - start; err == nil && int64(size)+cutLen > q.spool.o.SegmentBytes {
		err = fmt.Errorf("%w: group of %d bytes, segments have %d", ErrTooLarge, size, q.spool.o.SegmentBytes)
	}
	if err != nil {
		clear(b.entries[first:])
		b.entries, b.buf = b.entries[:first], b.buf[:start]
		return 0, err
	}
	b.groups++
	return first, nil
}

// AddPair adds two messages for any queues, of which both or neither are stored, and returns the
// index of the first. On error nothing is added.
func (b *Batch) AddPair(q1 *Queue, m1 *message.Message, q2 *Queue, m2 *message.Message) (first int, err error) {
	first, start := len(b.entries), len(b.buf)
	if err = b.encode(q1, m1); err == nil {
		err = b.encode(q2, m2)
	}
	return b.endGroup(q1, first, start, err)
}

// Join makes one group of all messages added, whatever their queues: all of them
// are stored or none. It fails with ErrTooLarge, and changes nothing, when they do
// not fit into a segment together.
func (b *Batch) Join() error {
	if len(b.entries) == 0 {
		return nil
	}
	segment := b.entries[0].queue.spool.o.SegmentBytes
	if int64(len(b.buf))+cutLen > segment {
		return fmt.Errorf("%w: %d messages of %d bytes together, segments have %d", ErrTooLarge, len(b.entries), len(b.buf), segment)
	}
	for i := range b.entries {
		b.entries[i].group = 0
	}
	b.groups = 1
	return nil
}

func (b *Batch) encode(q *Queue, m *message.Message) error {
	o := &q.spool.o
	limit := o.MaxMessageBytes
	if b.reserve != noReserve {
		limit = math.MaxInt32
	}
	if len(m.Body) > limit {
		return fmt.Errorf("%w: body of %d bytes, at most %d", ErrTooLarge, len(m.Body), limit)
	}
	if !validTopic(q.topic.name) || q.id < 0 {
		return fmt.Errorf("%w: %q queue %d", ErrBadTopic, q.topic.name, q.id)
	}
	c := *m
	c.Topic, c.QueueID = q.topic.name, q.id
	if !c.StoreHost.IsValid() {
		c.StoreHost = o.StoreHost
	}
	start := len(b.buf)
	buf, err := message.AppendRecord(b.buf, &c, !o.PlainRecords)
	if err != nil {
		return fmt.Errorf("append to %s: %w", q.topic.name, err)
	}
	size := len(buf) - start
	if size > limit+recordOverhead || int64(size)+cutLen > o.SegmentBytes {
		return fmt.Errorf("%w: record of %d bytes", ErrTooLarge, size)
	}
	b.buf = buf
	tx := m.SysFlag.Transaction()
	b.entries = append(b.entries, entry{
		queue: q, start: start, end: len(buf), group: b.groups,
		queued: tx == 0 || tx == message.TransactionCommit,
	})
	b.note(&b.entries[len(b.entries)-1], m)
	return nil
}

// note adds what followers of the log will need of a message. What the queue keeps
// of one that waits on a delay level is its store time, which is not known yet.
func (b *Batch) note(e *entry, m *message.Message) {
	q := e.queue
	if e.noted = q.topic.name != message.TopicSchedule; !e.noted {
		return
	}
	if q.spool.keys.files == nil {
		b.scan.scanTags(m.Properties)
	} else {
		scanKeys(&b.scan, q.topic.name, m.Properties)
	}
	e.tags = b.scan.tags
	switch n := len(b.scan.hashes); {
	case m.SysFlag.Transaction() == message.TransactionRollback: // is in no index
	case n > notedKeys:
		e.keys = manyKeys
	default:
		e.keys = int8(copy(e.hashes[:], b.scan.hashes))
	}
}
