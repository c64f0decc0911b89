package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// Records are the result of a read: slices of mapped log files, which stay mapped until Release. One
// goroutine uses them at a time; reusing them allocates nothing. The zero value is ready.
type Records = commitlog.Records

// A Limit bounds the result of one Read. The first record is returned whatever its size. Zero or less
// means one message, and no bound on bytes.
type Limit struct{ Messages, Bytes int }

// A Filter selects the messages that a Read returns. A nil Filter selects all.
type Filter interface {
	// MatchTags decides by the tags code in the queue entry, before the record is read.
	MatchTags(code int64) bool
	// MatchProperties decides by the record's properties, which are valid only during the call.
	MatchProperties(properties []byte) bool
}

// A RecordFilter is a Filter that also examines whole records.
type RecordFilter interface {
	Filter
	// MatchRecord decides about a record that passed the other methods. v is valid only during the call.
	MatchRecord(v message.View) bool
}

// A ReadResult says where the next Read starts and which offsets the queue has.
type ReadResult struct {
	Status   ReadStatus
	Next     int64 // queue offset to read from next
	Min, Max int64
	// Err is a transient error, such as a lack of memory or file handles, that stopped the read at Next.
	Err error
}

// A ReadStatus is the outcome of a Read, in RocketMQ's terms.
type ReadStatus int

// String returns RocketMQ's name of the status.
func (s ReadStatus) String() string {
	if s < 0 || int(s) >= len(readStatusNames) {
		return fmt.Sprintf("ReadStatus(%d)", int(s))
	}
	return readStatusNames[s]
}

var readStatusNames = [...]string{
	"FOUND", "NO_MATCHED_MESSAGE", "MESSAGE_WAS_REMOVING", "OFFSET_FOUND_NULL", "OFFSET_OVERFLOW_BADLY",
	"OFFSET_OVERFLOW_ONE", "OFFSET_TOO_SMALL", "NO_MATCHED_LOGIC_QUEUE", "NO_MESSAGE_IN_QUEUE",
}

// The statuses of a Read, each followed by the value of ReadResult.Next.
const (
	Found               = ReadStatus(consumequeue.Found)               // records were found; after the last one examined
	NoMatchedMessage    = ReadStatus(consumequeue.NoMatchedMessage)    // none of those examined matched; after the last one
	MessageWasRemoving  = ReadStatus(consumequeue.MessageWasRemoving)  // those examined are no longer in the log; after the last one
	OffsetFoundNull     = ReadStatus(consumequeue.OffsetFoundNull)     // the queue's file is missing; the first offset of the next file
	OffsetOverflowBadly = ReadStatus(consumequeue.OffsetOverflowBadly) // the offset is beyond Max; Max
	OffsetOverflowOne   = ReadStatus(consumequeue.OffsetOverflowOne)   // the offset is Max; the offset
	OffsetTooSmall      = ReadStatus(consumequeue.OffsetTooSmall)      // the offset is below Min; Min
	NoMatchedLogicQueue = ReadStatus(consumequeue.NoMatchedLogicQueue) // the queue is nil; 0
	NoMessageInQueue    = ReadStatus(consumequeue.NoMessageInQueue)    // the queue never had a message; 0
)

// Read adds the messages of q from offset on that match filter to into, which must be empty. The caller
// must call into.Release whatever the status. Read examines at most max(800, limit.Messages) messages,
// fewer if filter rejects large ones by their properties. It never waits for an append. It waits as Queue.Max does
// only if it can reach the end of q; otherwise the Max of its result may lack the newest messages.
func (s *Spool) Read(q *Queue, offset int64, limit Limit, filter Filter, into *Records) ReadResult {
	r := s.queues.Read(q, offset, consumequeue.Limit(limit), filter, into)
	return ReadResult{Status: ReadStatus(r.Status), Next: r.Next, Min: r.Min, Max: r.Max, Err: r.Err}
}

// ReadAt adds the committed record that begins at a log offset to into, which must be empty. The caller must call into.Release.
func (s *Spool) ReadAt(physicalOffset int64, into *Records) (err error) {
	return s.log.Reader.ReadAt(physicalOffset, into)
}

// An Entry is a queue's reference to one message.
type Entry struct {
	LogOffset int64 // of the record
	Size      int32 // of the record
	TagsCode  int64
	Gap       bool // there is no message at this offset
}

// Entries returns at most count entries of q from an offset on, omitting those outside [Min, Max).
func (s *Spool) Entries(q *Queue, from int64, count int) ([]Entry, error) {
	if q == nil {
		return nil, nil
	}
	var entries []Entry
	from = max(from, q.Min())
	err := s.queues.EachEntry(q, from, from+min(q.MaxFor(from, int64(count))-from, int64(count)), func(e consumequeue.Entry) {
		entries = append(entries, Entry(e))
	})
	if errors.Is(err, fs.ErrNotExist) { // retention deleted them just now
		err = nil
	}
	return entries, err
}

// Measure returns the bytes of the records at [from, to) of q, including hidden ones, and the log offset
// of the first. It reads 20 bytes of the queue for each message, and nothing of the log.
func (s *Spool) Measure(q *Queue, from, to int64) (bytes, first int64, err error) {
	return s.queues.Measure(q, from, to)
}

// OffsetByTime searches q by store time in ms since 1970. Without upper it returns the first offset
// stored at or after ms, or Max. With upper it returns the last offset stored at or before ms, or Min.
// If a read fails, it returns Min; SearchByTime tells the difference.
func (s *Spool) OffsetByTime(q *Queue, ms int64, upper bool) int64 {
	at, _ := s.SearchByTime(q, ms, upper) // the error has been logged
	return at
}

// SearchByTime is OffsetByTime, and also returns the error of a failed read.
func (s *Spool) SearchByTime(q *Queue, ms int64, upper bool) (int64, error) {
	if q == nil {
		return 0, nil
	}
	return s.queues.OffsetByTime(q, ms, upper)
}

// EarliestStoreTime returns the store time of q's first readable message in ms since 1970, or -1.
func (s *Spool) EarliestStoreTime(q *Queue) int64 {
	if q == nil {
		return -1
	}
	return s.queues.FirstStoreTime(q, 0, math.MaxInt64)
}

// StoreTime returns the store time of the message at an offset of q in ms since 1970, or -1.
func (s *Spool) StoreTime(q *Queue, at int64) int64 {
	if q == nil {
		return -1
	}
	return s.queues.FirstStoreTime(q, at, at+1)
}
