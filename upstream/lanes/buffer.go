package lanes

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/timestamps"
)

// A fate is what a lane does with a message that it has read.
type fate uint8

const (
	outgoing fate = iota
	otherTrack
	local
	filtered
	expired
	superseded
	held
	parked
)

// A buffer is the memory of one transmission until the sender has it. Records are copied because the mapped log must not be held
// while a slow upstream takes them, and because a disk that cannot be read shows while copying.
type buffer struct {
	records spool.Records
	copied  []byte
	read    []message.Message // without a hole
	pool    *sync.Pool

	out   []message.Message // as they are sent
	room  []byte            // for what a transform makes
	bytes int               // of out
}

// Small batches are many, and must not each inherit a large buffer.
var smallBuffers, largeBuffers sync.Pool

// maxPooledBytes keeps the buffer of a rare large message out of the pools.
const maxPooledBytes = 5 << 20

func takeBuffer(s span) *buffer {
	pool := &largeBuffers
	if s.to-s.from <= fewMessages {
		pool = &smallBuffers
	}
	if b, ok := pool.Get().(*buffer); ok {
		b.out, b.copied = b.out[:0], b.copied[:0]
		return b
	}
	return &buffer{pool: pool}
}

func (b *buffer) free() {
	if max(cap(b.copied), cap(b.room)) <= maxPooledBytes {
		clear(b.out) // a large body has its own memory
		b.pool.Put(b)
	}
}

// readOne returns the message at an offset in memory of its own. It returns nil and no error if the message is gone.
func (f *forwarder) readOne(at int64) (*message.Message, error) {
	var b buffer
	_, err := b.fill(f.lane.set.read, f.queue, span{from: at, to: at + 1}, spool.Limit{Messages: 1, Bytes: 1})
	if err != nil || len(b.read) == 0 {
		return nil, err
	}
	return &b.read[0], nil
}

// A reader is spool.Spool.Read.
type reader func(*spool.Queue, int64, spool.Limit, spool.Filter, *spool.Records) spool.ReadResult

// fill reads the first messages of a span. Where the spool says for certain that it does not have
// the very first, it reads none and returns the offset up to which they are gone.
func (b *buffer) fill(read reader, q *spool.Queue, s span, limit spool.Limit) (goneTo int64, err error) {
	return b.copyRecords(q, s, b.findRecords(read, q, s, limit))
}

// findRecords is the first step of fill, and takes no memory for the records. The caller must call
// copyRecords, or release b.records.
func (b *buffer) findRecords(read reader, q *spool.Queue, s span, limit spool.Limit) spool.ReadResult {
	b.read, b.out, b.room, b.bytes = b.read[:0], b.out[:0], b.room[:0], 0
	limit.Messages = int(min(int64(limit.Messages), s.to-s.from))
	return read(q, s.from, limit, nil, &b.records)
}

// copyRecords is the second step of fill.
func (b *buffer) copyRecords(q *spool.Queue, s span, result spool.ReadResult) (goneTo int64, err error) {
	if size := b.records.Bytes(); size > cap(b.copied) {
		membudget.Allocate(size, func() { b.copied = slices.Grow(b.copied[:0], size) })
	}
	b.copied = b.records.AppendTo(b.copied[:0])
	err = cmp.Or(result.Err, b.records.Err())
	b.records.Release()

	goneTo = result.Next
	m := message.Message{Topic: q.Topic()}
	var decodeErr error
	walkErr := message.EachRecord(b.copied, func(record []byte) bool {
		if decodeErr = message.Decode(record, &m); decodeErr != nil {
			return false
		}
		if m.QueueOffset != s.from+int64(len(b.read)) {
			goneTo = m.QueueOffset
			return false
		}
		b.read = append(b.read, m)
		return true
	})
	if len(b.read) > 0 { // what comes before a fault is sent
		return 0, nil
	}
	if err = cmp.Or(err, decodeErr, walkErr); err != nil || goneTo <= s.from {
		return 0, readError(q, s.from, result, err)
	}
	return min(goneTo, s.to), nil
}

func readError(q *spool.Queue, at int64, result spool.ReadResult, err error) error {
	return fmt.Errorf("read queue %s/%d at %d: %w", q.Topic(), q.ID(), at, cmp.Or(err, errors.New(result.Status.String())))
}

// dropLast undoes add.
func (b *buffer) dropLast() {
	last := len(b.out) - 1
	b.bytes -= len(b.out[last].Body) + len(b.out[last].Properties)
	b.out = slices.Delete(b.out, last, last+1)
}

// add takes a message into what is sent. reserve and the error are those of lanerule.Transform.Apply.
func (b *buffer) add(m *message.Message, t *lanerule.Transform, corrections *timestamps.View, s *Set, reserve func(bytes int) bool) (err error) {
	b.out = append(b.out, *m)
	m = &b.out[len(b.out)-1]
	corrections.Correct(m, s.o.Broker != nil && len(origin.Of(m.Properties)) > 0)
	if t != nil {
		if b.room, err = t.Apply(b.room, m, reserve); err != nil {
			b.out = slices.Delete(b.out, len(b.out)-1, len(b.out)) // frees an unpacked body
			return err
		}
	}
	m.CopyID = s.o.Edge.CopyAt(m.PhysicalOffset)
	if s.o.Broker == nil {
		b.room = duetime.Pin(b.room, m, s.o.DelayLevels, duetime.Store{Opened: s.opened, TimeLeft: s.spool.TimeLeft})
	} else {
		b.room = stampRelayed(b.room, m, s.o.Broker.ID)
		b.room = duetime.Finish(b.room, m, s.o.DelayLevels)
	}
	b.bytes += len(m.Body) + len(m.Properties)
	return nil
}
