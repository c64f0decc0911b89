package spool

import (
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Batch collects encoded records for one Append. One goroutine uses it at a time; once it has
// grown, reusing it allocates nothing. The zero value is ready.
//
// It adds the methods that name a Queue, which the commit log does not know.
type Batch struct{ commitlog.Batch }

// A Result is the outcome of appending one message.
type Result = commitlog.Result

// UseReserve lets the batch exceed MaxBytes by one segment, and use half of the space that is kept free
// on the disk. It is for messages that must be stored before a full store can shrink. They were
// accepted once before, so MaxMessageBytes does not apply to those added next. Reset cancels it.
func (b *Batch) UseReserve() { b.SetReserve(commitlog.OneSegment) }

// ReplaceOlder is UseReserve up to half of MaxBytes, and at least two segments. It is for copies of
// older messages, whose segments can be deleted only once all copies are stored.
func (b *Batch) ReplaceOlder() { b.SetReserve(commitlog.HalfLimit) }

// Record returns the queue and the record size of message i.
func (b *Batch) Record(i int) (q *Queue, size int) {
	target, size := b.Batch.Record(i)
	return consumequeue.QueueOf(target), size
}

// Add encodes m for q and returns its index in the batch. Topic and queue number are q's, and a missing
// store host is the spool's. It keeps no reference to m, and adds nothing on error.
func (b *Batch) Add(q *Queue, m *message.Message) (int, error) {
	return b.Batch.Add(consumequeue.TargetOf(q), m)
}

// Keys are the values of the properties UNIQ_KEY, KEYS and TAGS of a message that has each of them at most once.
type Keys = commitlog.Keys

// AddScanned is Add for a caller that has found the keys of m, which saves a pass over its properties.
// Wrong keys hide the message from queries and tag filters. With nil keys it is Add.
func (b *Batch) AddScanned(q *Queue, m *message.Message, keys *Keys) (int, error) {
	return b.Batch.AddScanned(consumequeue.TargetOf(q), m, keys)
}

// AddLight is Add for a message that also goes to light queues, given in the order of its property INNER_MULTI_DISPATCH.
func (b *Batch) AddLight(q *Queue, m *message.Message, also []*Queue) (int, error) {
	targets := make([]*commitlog.Target, len(also))
	for i, light := range also {
		targets[i] = consumequeue.TargetOf(light)
	}
	return b.Batch.AddLight(consumequeue.TargetOf(q), m, targets)
}
