package consumequeue

import (
	"errors"
	"io/fs"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// Package spool documents the types of a Read.
type (
	// A Limit bounds the result of a Read.
	Limit struct{ Messages, Bytes int }
	// A Filter selects messages. It may also have the method of recordFilter.
	Filter interface {
		MatchTags(code int64) bool
		MatchProperties(properties []byte) bool
	}
	recordFilter interface{ MatchRecord(v message.View) bool }
	// A ReadStatus is the outcome of a Read.
	ReadStatus int
	// A ReadResult says where the next Read starts and which offsets the queue has.
	ReadResult struct {
		Status         ReadStatus
		Next, Min, Max int64
		Err            error
	}
)

// The statuses of a Read.
const (
	Found ReadStatus = iota
	NoMatchedMessage
	MessageWasRemoving
	OffsetFoundNull
	OffsetOverflowBadly
	OffsetOverflowOne
	OffsetTooSmall
	NoMatchedLogicQueue
	NoMessageInQueue
)

const (
	entriesPerRead = 128
	// minScan is how many entries a Read examines before it gives up on a match: RocketMQ's 16,000 bytes.
	minScan = 16000 / EntrySize
	// maxFilteredBytes bounds the records that one Read examines without a match.
	maxFilteredBytes = 4 << 20
	// Records at most prefetchGap apart are prefetched together, up to prefetchBytes.
	prefetchGap   = 16 << 10
	prefetchBytes = 1 << 20
	// preloadRecords is how many records are brought into the CPU's cache together.
	preloadRecords = 32
)

// Read adds the messages of q from offset on that match filter to into, which must be empty.
func (s *Store) Read(q *Queue, offset int64, limit Limit, filter Filter, into *commitlog.Records) ReadResult {
	if q == nil {
		return ReadResult{Status: NoMatchedLogicQueue}
	}
	limit.Messages = max(limit.Messages, 1)
	end := q.Max() // also far from the end, because a caller may stop at the Max of its first result
	result := ReadResult{Min: min(q.Min(), end), Max: end}
	switch {
	case result.Max == 0:
		result.Status = NoMessageInQueue
	case offset < result.Min:
		result.Status, result.Next = OffsetTooSmall, result.Min
	case offset == result.Max:
		result.Status, result.Next = OffsetOverflowOne, offset
	case offset > result.Max:
		result.Status, result.Next = OffsetOverflowBadly, result.Max
	default:
		defer segment.PanicOnFault()()
		r := reader{store: s, queue: q, limit: limit, filter: filter, at: offset, status: NoMatchedMessage}
		result.Err = r.read(min(result.Max, offset+int64(max(minScan, limit.Messages))), into)
		result.Status, result.Next = r.status, min(r.at, result.Max)
		if r.status == OffsetTooSmall { // the queue's minimum is about to follow
			result.Min = result.Next
		}
	}
	return result
}

// A reader is one Read in progress.
type reader struct {
	store     *Store
	queue     *Queue
	limit     Limit
	filter    Filter
	at        int64
	status    ReadStatus
	filtered  int   // bytes of records that did not match
	announced int64 // the deletion of the messages before this offset is known to the watcher
	// unfound is the last message whose record a search did not find. Its Size is 0 if there is none.
	unfound   Entry
	unfoundAt int64
}

// read examines the entries from r.at up to end.
func (r *reader) read(end int64, into *commitlog.Records) error {
	s, q, buf := r.store, r.queue, into.Scratch(entriesPerRead*EntrySize)
	for r.at < end && into.Len() < r.limit.Messages {
		want := min(end-r.at, entriesPerRead)
		if r.filter == nil {
			want = min(want, int64(r.limit.Messages-into.Len()))
		}
		n, err := s.readEntriesAhead(q, r.at, buf[:want*EntrySize])
		if n == 0 && commitlog.IsDeviceError(err) {
			n, err = s.readOrRepairEntry(q, r.at, buf)
		}
		if n == 0 && errors.Is(err, fs.ErrNotExist) && into.Len() == 0 {
			r.status, r.at = OffsetFoundNull, min(end, s.files().afterMissing(q, r.at))
			return nil
		}
		if n == 0 && errors.Is(err, fs.ErrNotExist) && r.at < q.StoredMin() {
			return nil // retention has overtaken the read
		}
		if n == 0 {
			s.readFailed(q, r.at, err)
			return err
		}
		if done, err := r.take(buf[:n*EntrySize], into); done {
			return err
		}
	}
	return nil
}

var errFiltered = errors.New("the record does not match the filter")

// take adds the records of some entries and reports whether the read is done.
func (r *reader) take(entries []byte, into *commitlog.Records) (done bool, err error) {
	r.prefetch(entries)
	prefetchedAt, preloadedTo := r.filtered, r.at
	for ; len(entries) > 0 && into.Len() < r.limit.Messages; entries, r.at = entries[EntrySize:], r.at+1 {
		e := DecodeEntry(entries)
		if r.filter != nil && !e.Gap && !r.filter.MatchTags(e.TagsCode) {
			continue
		}
		if into.Len() > 0 && !e.Gap && r.limit.Bytes > 0 && into.Bytes()+int(e.Size) > r.limit.Bytes {
			return true, nil
		}
		if r.at >= preloadedTo {
			preloadedTo = r.preload(entries, into)
		}
		switch err := r.addRecord(e, into); {
		case err == nil:
			r.status = Found
		case errors.Is(err, errFiltered):
			if r.filtered += int(e.Size); r.filtered > maxFilteredBytes {
				r.at++
				return true, nil
			}
			if r.filtered-prefetchedAt > r.limit.Bytes {
				r.prefetch(entries[EntrySize:])
				prefetchedAt = r.filtered
			}
		case !commitlog.Gone(err):
			return true, err
		case r.at < r.announced: // passing these silently would hide the deletion from the consumer
			if into.Len() == 0 {
				r.status, r.at = OffsetTooSmall, r.announced
			}
			return true, nil
		case into.Len() == 0:
			r.status = MessageWasRemoving
		}
	}
	return false, nil
}

// addRecord adds the record of the entry at r.at, repairing the entry if necessary.
func (r *reader) addRecord(e Entry, into *commitlog.Records) error {
	if e.Gap {
		return commitlog.ErrNoRecord
	}
	var v message.View
	err := r.store.intactRecord(r.queue, r.at, e, into, &v)
	if err != nil {
		err = r.recoverRecord(e, err, into, &v)
	}
	if err != nil && e.LogOffset < r.store.log.Begin() {
		r.announced = r.store.Deletions.announceFrom(r.queue, r.at)
	}
	if err == nil && r.filter != nil {
		err = match(r.filter, &v)
	}
	if err == nil {
		into.Add(v.Bytes())
	}
	return err
}

// recoverRecord repairs the entry or the record that intactRecord has rejected with err, or else records the loss.
func (r *reader) recoverRecord(e Entry, err error, into *commitlog.Records, v *message.View) error {
	s, q := r.store, r.queue
	// A damaged block or file takes many records, and each search for one would decompress the others.
	sameDamage := r.unfound.Size > 0 && r.unfoundAt == r.at-1 && r.unfound.LogOffset < e.LogOffset && e.LogOffset < s.log.Base()
	if errors.Is(err, commitlog.ErrNoRecord) && !sameDamage {
		if repaired, ok := s.repairEntry(q, r.at); ok {
			err = s.intactRecord(q, r.at, repaired, into, v)
		}
	}
	if errors.Is(err, commitlog.ErrNoRecord) {
		r.unfound, r.unfoundAt = e, r.at
	}
	if errors.Is(err, segment.ErrFault) && s.log.Reader.FaultIsPermanent(e.LogOffset) {
		err = commitlog.ErrNoRecord
	}
	if errors.Is(err, commitlog.ErrNoRecord) {
		err = s.repairedRecord(q, r.at, e, into, v)
	}
	if errors.Is(err, commitlog.ErrNoRecord) && !s.deletedByRetention(q, r.at, e) {
		s.unreadable.Add(1)
		s.dir.RecordLoss(storedir.Loss{Topic: q.Topic(), Queue: q.id, From: r.at, To: r.at + 1, Cause: commitlog.CauseRot})
	}
	return err
}

// deletedByRetention reports whether retention explains why the record of an entry is missing. A segment leaves the log
// first, then the queues' minimums rise, and then minsBase. So minsBase must be read before the minimum.
func (s *Store) deletedByRetention(q *Queue, at int64, e Entry) bool {
	return s.minsBase.Load() <= e.LogOffset && e.LogOffset < s.log.Begin() || at < q.StoredMin()
}

func match(filter Filter, v *message.View) (err error) {
	defer segment.CatchFault(&err)
	if !filter.MatchProperties(v.Properties()) {
		return errFiltered
	}
	if records, ok := filter.(recordFilter); ok && !records.MatchRecord(*v) {
		return errFiltered
	}
	return nil
}

// prefetch brings the old records of some entries into the page cache.
func (r *reader) prefetch(entries []byte) {
	log := r.store.log
	cached := log.Reader.CachedFrom()
	var from, to int64
	for left := r.limit.Bytes; len(entries) > 0; entries = entries[EntrySize:] {
		e := DecodeEntry(entries)
		if e.Gap || e.LogOffset >= cached || r.filter != nil && !r.filter.MatchTags(e.TagsCode) {
			continue
		}
		end := e.LogOffset + int64(e.Size)
		if e.LogOffset < from || e.LogOffset > to+prefetchGap || end > from+prefetchBytes {
			log.Reader.Prefetch(from, to)
			from = e.LogOffset
		}
		to = end
		if left -= int(e.Size); r.limit.Bytes > 0 && left < 0 {
			break
		}
	}
	log.Reader.Prefetch(from, to)
}

// preload brings the next few records that the read will examine into the CPU's cache. The entries begin at r.at,
// and it returns the queue offset after those that it has covered.
func (r *reader) preload(entries []byte, into *commitlog.Records) (next int64) {
	var spans [preloadRecords]record.Span
	n, bytes := 0, into.Bytes()
	for next = r.at; len(entries) > 0 && n < min(len(spans), r.limit.Messages-into.Len()); entries, next = entries[EntrySize:], next+1 {
		e := DecodeEntry(entries)
		if e.Gap || r.filter != nil && !r.filter.MatchTags(e.TagsCode) {
			continue
		}
		if bytes += int(e.Size); n > 0 && r.limit.Bytes > 0 && bytes > r.limit.Bytes {
			break
		}
		spans[n] = record.Span{From: e.LogOffset, To: e.LogOffset + int64(e.Size)}
		n++
	}
	r.store.log.Reader.Preload(spans[:n], into)
	return next
}

// intactRecord sets v to the verified record of the entry at a queue offset. It returns
// commitlog.ErrNoRecord for a wrong or damaged record, and segment.ErrFault for an unreadable one.
func (s *Store) intactRecord(q *Queue, at int64, e Entry, pins *commitlog.Records, v *message.View) (err error) {
	defer segment.CatchFault(&err)
	if err := s.log.Reader.Record(e.LogOffset, pins, v); err != nil {
		return err
	}
	return verifyRecord(v, q, at, e)
}

func verifyRecord(v *message.View, q *Queue, at int64, e Entry) error {
	if !IsRecordOf(v, q, at) || v.Size() != int(e.Size) || !v.Intact() {
		return commitlog.ErrNoRecord
	}
	return nil
}

// IsRecordOf reports whether v is the message at an offset of q.
func IsRecordOf(v *message.View, q *Queue, at int64) (found bool) {
	if v.QueueOffset() == at && v.QueueID() == q.id && string(v.Topic()) == q.topic.name {
		return true
	}
	if q.id == 0 && message.IsLightQueue(q.topic.name) {
		message.EachLightQueue(v.Properties(), func(name []byte, offset int64) {
			found = found || offset == at && string(name) == q.topic.name
		})
	}
	return found
}

func (s *Store) readFailed(q *Queue, at int64, err error) {
	s.unreadable.Add(1)
	s.logger.Error("cannot read a queue", "topic", q.Topic(), "queue", q.id, "offset", at, "err", err)
}
