package spool

import (
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Batch collects encoded records for one Append. One goroutine uses it at a time; once it has
// grown, reusing it allocates nothing. The zero value is ready.
type Batch struct{ b commitlog.Batch }

// A Result is the outcome of appending one message.
type Result struct {
	PhysicalOffset int64 // position in the commit log, in bytes
	QueueOffset    int64 // position in the queue
	StoreTimestamp int64 // ms since 1970
	Err            error // why the message was not stored, or nil
}

// Reset empties the batch and keeps its memory.
func (b *Batch) Reset() { b.b.Reset() }

// Grow allocates space at once for further messages whose records have the given bytes in total.
func (b *Batch) Grow(messages, bytes int) { b.b.Grow(messages, bytes) }

// UseReserve lets the batch exceed MaxBytes by one segment, and use half of the space that is kept free
// on the disk. It is for messages that must be stored before a full store can shrink. They were
// accepted once before, so MaxMessageBytes does not apply to those added next. Reset cancels it.
func (b *Batch) UseReserve() { b.b.SetReserve(commitlog.OneSegment) }

// ReplaceOlder is UseReserve up to half of MaxBytes, and at least two segments. It is for copies of
// older messages, whose segments can be deleted only once all copies are stored.
func (b *Batch) ReplaceOlder() { b.b.SetReserve(commitlog.HalfLimit) }

// Len returns the number of messages.
func (b *Batch) Len() int { return b.b.Len() }

// Size returns the bytes of all records.
func (b *Batch) Size() int { return b.b.Size() }

// Record returns the queue and the record size of message i.
func (b *Batch) Record(i int) (q *Queue, size int) {
	target, size := b.b.Record(i)
	return (*Queue)(consumequeue.QueueOf(target)), size
}

// Result returns the outcome of appending message i.
func (b *Batch) Result(i int) Result { return Result(b.b.Result(i)) }

// Offsets returns the PhysicalOffset and the QueueOffset of Result(i), at less cost. They mean nothing unless message i was stored.
func (b *Batch) Offsets(i int) (physical, queue int64) { return b.b.Offsets(i) }

// End returns the log offset after the last stored message, for WaitDurable, or 0 if none was stored.
func (b *Batch) End() int64 { return b.b.End() }

// Add encodes m for q and returns its index in the batch. Topic and queue number are q's, and a missing
// store host is the spool's. It keeps no reference to m, and adds nothing on error.
func (b *Batch) Add(q *Queue, m *message.Message) (int, error) { return b.b.Add(q.inner().Target(), m) }

// Keys are the values of the properties UNIQ_KEY, KEYS and TAGS of a message that has each of them at most once.
type Keys struct{ Unique, Others, Tags []byte }

// AddScanned is Add for a caller that has found the keys of m, which saves a pass over its properties.
// Wrong keys hide the message from queries and tag filters. With nil keys it is Add.
func (b *Batch) AddScanned(q *Queue, m *message.Message, keys *Keys) (int, error) {
	return b.b.AddScanned(q.inner().Target(), m, (*commitlog.Keys)(keys))
}

// AddLight is Add for a message that also goes to light queues, given in the order of its property INNER_MULTI_DISPATCH.
func (b *Batch) AddLight(q *Queue, m *message.Message, also []*Queue) (int, error) {
	targets := make([]*commitlog.Target, len(also))
	for i, light := range also {
		targets[i] = light.inner().Target()
	}
	return b.b.AddLight(q.inner().Target(), m, targets)
}

// BeginGroup starts a group: the messages added until EndGroup are stored next to each other in one
// segment, all of them or none. Groups do not nest.
func (b *Batch) BeginGroup() { b.b.BeginGroup() }

// EndGroup completes the group and returns the index of its first message. If err is not nil, or the
// group does not fit into a segment, it removes the group and returns the error.
func (b *Batch) EndGroup(err error) (first int, _ error) { return b.b.EndGroup(err) }

// AddGroup adds messages for one queue as a group, and returns the index of the first.
func (b *Batch) AddGroup(q *Queue, ms []message.Message) (first int, err error) {
	b.BeginGroup()
	for i := 0; i < len(ms) && err == nil; i++ {
		_, err = b.Add(q, &ms[i])
	}
	return b.EndGroup(err)
}

// AddPair adds two messages for any queues as a group, and returns the index of the first.
func (b *Batch) AddPair(q1 *Queue, m1 *message.Message, q2 *Queue, m2 *message.Message) (first int, err error) {
	b.BeginGroup()
	if _, err = b.Add(q1, m1); err == nil {
		_, err = b.Add(q2, m2)
	}
	return b.EndGroup(err)
}

// Join makes all messages one group. If they do not fit into a segment, it returns ErrTooLarge and changes nothing.
func (b *Batch) Join() error { return b.b.Join() }
