package spool

import (
	"context"
	"math"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
)

// Records are the result of a read: slices of mapped log files, which stay mapped until Release. One
// goroutine uses them at a time; reusing them allocates nothing. The zero value is ready.
type Records struct{ r commitlog.Records }

// Len returns the number of records.
func (r *Records) Len() int { return r.r.Len() }

// Bytes returns the stored size of all records.
func (r *Records) Bytes() int { return r.r.Bytes() }

// Err returns the device fault that ended the last Each or AppendTo early, or nil.
func (r *Records) Err() error { return r.r.Err() }

// Each calls f with each record until f returns false. A record is as stored, including its record
// CRC, and is valid until Release.
func (r *Records) Each(f func(record []byte) bool) { r.r.Each(f) }

// AppendTo appends the records without their record CRC to dst, as a pull response carries them. If the
// device cannot read a record, it appends those before it, and Err says why.
func (r *Records) AppendTo(dst []byte) []byte { return r.r.AppendTo(dst) }

// Release unmaps the files as necessary. The records must not be used afterwards.
func (r *Records) Release() { r.r.Release() }

type (
	// A Limit bounds the Messages and Bytes of one Read. The first record is returned whatever its size.
	// Zero or less means one message, and no bound on bytes.
	Limit = consumequeue.Limit
	// A Filter selects the messages that a Read returns, by MatchTags and then by MatchProperties. A nil Filter selects all.
	Filter = consumequeue.Filter
	// A RecordFilter is a Filter that also examines whole records, with MatchRecord.
	RecordFilter = consumequeue.RecordFilter
	// A ReadResult has the Status of a Read, the Next offset to read, and the queue's Min and Max. Err is
	// a transient error, such as a lack of memory or file handles, that stopped the read at Next.
	ReadResult = consumequeue.ReadResult
	// A ReadStatus is the outcome of a Read. Its String is RocketMQ's name for it.
	ReadStatus = consumequeue.ReadStatus
	// An Entry is a queue's reference to one message: its record's LogOffset and Size, and its TagsCode.
	// Gap is set for an offset without a message.
	Entry = consumequeue.Entry
)

// The statuses of a Read, each followed by the value of ReadResult.Next.
const (
	Found               = consumequeue.Found               // records were found; after the last one examined
	NoMatchedMessage    = consumequeue.NoMatchedMessage    // none of those examined matched; after the last one
	MessageWasRemoving  = consumequeue.MessageWasRemoving  // those examined are no longer in the log; after the last one
	OffsetFoundNull     = consumequeue.OffsetFoundNull     // the queue's file is missing; the first offset of the next file
	OffsetOverflowBadly = consumequeue.OffsetOverflowBadly // the offset is beyond Max; Max
	OffsetOverflowOne   = consumequeue.OffsetOverflowOne   // the offset is Max; the offset
	OffsetTooSmall      = consumequeue.OffsetTooSmall      // the offset is below Min; Min
	NoMatchedLogicQueue = consumequeue.NoMatchedLogicQueue // the queue is nil; 0
	NoMessageInQueue    = consumequeue.NoMessageInQueue    // the queue never had a message; 0
)

// Read adds the messages of q from offset on that match filter to into, which must be empty. The caller
// must call into.Release whatever the status. Read examines at most max(800, limit.Messages) messages,
// fewer if filter rejects large ones by their properties. It takes no lock that appends hold.
func (s *Spool) Read(q *Queue, offset int64, limit Limit, filter Filter, into *Records) ReadResult {
	return s.queues.Read(q.inner(), offset, limit, filter, &into.r)
}

// ReadAt adds the committed record that begins at a log offset to into, which must be empty. The caller must call into.Release.
func (s *Spool) ReadAt(physicalOffset int64, into *Records) (err error) {
	return s.log.ReadAt(physicalOffset, &into.r)
}

// Entries returns at most count entries of q from an offset on, omitting those outside [Min, Max).
func (s *Spool) Entries(q *Queue, from int64, count int) ([]Entry, error) {
	if q == nil {
		return nil, nil
	}
	return s.queues.Entries(q.inner(), from, count)
}

// Measure returns the bytes of the records at [from, to) of q, including hidden ones, and the log offset
// of the first. It reads 20 bytes of the queue for each message, and nothing of the log.
func (s *Spool) Measure(q *Queue, from, to int64) (bytes, first int64, err error) {
	return s.queues.Measure(q.inner(), from, to)
}

// OffsetByTime searches q by store time in ms since 1970. Without upper it returns the first offset
// stored at or after ms, or Max. With upper it returns the last offset stored at or before ms, or Min.
func (s *Spool) OffsetByTime(q *Queue, ms int64, upper bool) int64 {
	if q == nil {
		return 0
	}
	return s.queues.OffsetByTime(q.inner(), ms, upper)
}

// EarliestStoreTime returns the store time of q's first readable message in ms since 1970, or -1.
func (s *Spool) EarliestStoreTime(q *Queue) int64 {
	if q == nil {
		return -1
	}
	return s.queues.FirstStoreTime(q.inner(), 0, math.MaxInt64)
}

// StoreTime returns the store time of the message at an offset of q in ms since 1970, or -1.
func (s *Spool) StoreTime(q *Queue, at int64) int64 {
	if q == nil {
		return -1
	}
	return s.queues.FirstStoreTime(q.inner(), at, at+1)
}

type (
	// A KeyKind selects the keys that a KeyQuery compares.
	KeyKind = keyindex.KeyKind
	// A KeyQuery selects at most Max messages of a Topic that have a Key of some Kind and were stored
	// from Begin to End, in ms and inclusive. End 0 means no end.
	KeyQuery = keyindex.KeyQuery
	// An IndexState is the index's position at a query: the store Time of the newest record in ms, and
	// the log Offset before which all records are indexed.
	IndexState = keyindex.IndexState
)

// The kinds of keys.
const (
	AnyKey    = keyindex.AnyKey    // the unique key and the message's keys
	UniqueKey = keyindex.UniqueKey // the unique key
	Tag       = keyindex.Tag       // the tag
)

// Find adds the newest messages that match a query, oldest first, to into, which must be empty. The
// caller must call into.Release. It finds the messages that were committed before the call, unless
// dispatch is more than a second behind or the index is being rebuilt. It compares real keys, not hashes.
func (s *Spool) Find(ctx context.Context, q KeyQuery, into *Records) (IndexState, error) {
	return s.index.Find(ctx, q, &into.r)
}
