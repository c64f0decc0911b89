package delay

import (
	"context"
	"errors"
	"math/bits"
	"strconv"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A released record carries the progress that its release makes, as marks of landing.Position cursors. A start adds
// that progress to what the state files have. What a power cut leaves after each step:
//
//	batch appended      its first records or none, each with the progress up to itself
//	log flushed         the whole batch and its progress
//	state file saved    the same, and the progress past messages that were recalled or dropped
//
// A mark counts only if the waiting record that it names is in its queue. So it says nothing about other messages
// that have got the same queue offsets, after a restore or in a queue that began again at 0.

// A markStore stores messages together with marks, and reads their cursors.
type markStore interface {
	// Store is Options.Release, or with replace Options.Replace. It calls marksOf for the messages in their order.
	Store(ctx context.Context, messages []message.Message, marksOf marker, replace bool) error
	// Position is landing.Table.Position.
	Position(cursor landing.ID) (sequence, fingerprint int64, ok bool)
}

// A marker returns the marks of a message that still has the offsets and the store time of its waiting record.
type marker = func(*message.Message) [2]landing.Mark

// A recordID identifies a record of a known queue.
type recordID struct{ queueOffset, fingerprint int64 }

func newRecordID(queueOffset, logOffset, storeTime int64) recordID {
	return recordID{queueOffset, logOffset ^ int64(bits.Reverse64(uint64(storeTime)))}
}

func idOf(m *message.Message) recordID {
	return newRecordID(m.QueueOffset, m.PhysicalOffset, m.StoreTimestamp)
}

func idOfView(v *message.View) recordID {
	return newRecordID(v.QueueOffset(), v.PhysicalOffset(), v.StoreTimestamp())
}

func (r recordID) mark(cursor landing.ID) landing.Mark {
	return landing.Mark{Kind: landing.Position, Cursor: cursor, Sequence: r.queueOffset, Fingerprint: r.fingerprint}
}

// readID returns the id of the record at an offset of q, or the zero id if that cannot be read.
func readID(sp *spool.Spool, q *spool.Queue, offset int64) (id recordID) {
	var records spool.Records
	defer records.Release()
	r := sp.Read(q, offset, spool.Limit{Messages: 1}, nil, &records)
	records.Each(func(record []byte) bool {
		if v, err := message.ViewOf(record); err == nil && v.QueueOffset() == offset {
			id = idOfView(&v)
		}
		return false
	})
	if errors.Join(r.Err, records.Err()) != nil {
		return recordID{}
	}
	return id
}

// markedEnd returns the queue offset after the record that a cursor names, or 0 unless that record is in q.
func markedEnd(o *Options, q *spool.Queue, cursor landing.ID) int64 {
	if o.Marks == nil {
		return 0
	}
	offset, fingerprint, ok := o.Marks.Position(cursor)
	if !ok || readID(o.Spool, q, offset) != (recordID{offset, fingerprint}) {
		return 0
	}
	return offset + 1
}

// inQueueOrder returns the marker for a queue whose messages are handled in their order.
func inQueueOrder(cursor landing.ID) marker {
	return func(m *message.Message) [2]landing.Mark { return [2]landing.Mark{idOf(m).mark(cursor)} }
}

// A cursorPair holds one span of the timer. Both cursors move with the same record.
type cursorPair struct {
	newest landing.ID // the span's last record
	upTo   landing.ID // the queue offset and due time of its last unit
}

// timerCursors hold the timer's progress. One pair is not enough: after a message that came late, or after the
// clock was set back, a new span does not contain the one before it.
type timerCursors struct {
	o     *Options
	pairs [maxMarks]cursorPair
}

func newTimerCursors(o *Options) *timerCursors {
	c := &timerCursors{o: o}
	for i := range c.pairs {
		c.pairs[i] = cursorPair{landing.Name("timer-read", strconv.Itoa(i)), landing.Name("timer-due", strconv.Itoa(i))}
	}
	return c
}

func (c *timerCursors) upTo(pair int) timerlog.Unit {
	offset, due, _ := c.o.Marks.Position(c.pairs[pair].upTo)
	return timerlog.Unit{Due: due, Offset: offset}
}

// spans returns the spans that the log shows for the timer's queue.
func (c *timerCursors) spans(q *spool.Queue) (spans []span) {
	for i, pair := range c.pairs {
		if end := markedEnd(c.o, q, pair.newest); end > 0 {
			spans = append(spans, span{end, c.upTo(i)})
		}
	}
	return spans
}

// marker returns the marker for one batch of the earliest unhandled messages up to the record newest. Each message
// overwrites the first pair whose span is contained in its own, or else the last pair.
func (c *timerCursors) marker(newest recordID) marker {
	pair := len(c.pairs) - 1
	return func(m *message.Message) [2]landing.Mark {
		u := readWait(m.Properties, m.QueueOffset, m.StoreTimestamp).Unit
		for i := range pair { // the units rise, so the pair of the previous message would do
			if c.upTo(i).Compare(u) <= 0 {
				pair = i
				break
			}
		}
		if u.Offset >= newest.queueOffset { // a start could not read the newest record
			newest = idOf(m)
		}
		return [2]landing.Mark{
			newest.mark(c.pairs[pair].newest),
			{Kind: landing.Position, Cursor: c.pairs[pair].upTo, Sequence: u.Offset, Fingerprint: u.Due},
		}
	}
}
