package spool

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Limit bounds what one Read returns. The first record is returned whatever
// its size. Zero or less means 1 message, or no bound on bytes.
type Limit struct{ Messages, Bytes int }

// A Filter decides which messages a Read returns. nil wants all.
type Filter interface {
	// MatchTags decides by the tags code in a queue unit, before anything else of the
	// message is looked at.
	MatchTags(code int64) bool
	// MatchProperties decides by the properties text of the record, which is valid only
	// during the call.
	MatchProperties(properties []byte) bool
}

// A RecordFilter is a Filter that also looks at whole records.
type RecordFilter interface {
	Filter
	// MatchRecord decides about a record that passed the other methods. v is valid only during the call.
	MatchRecord(v message.View) bool
}

// A ReadStatus says what a Read met, in RocketMQ's terms.
type ReadStatus int

// The statuses of a Read, with what ReadResult.Next is.
const (
	Found               ReadStatus = iota // records were found; after the last one examined
	NoMatchedMessage                      // none of the examined ones matched; after the last one examined
	MessageWasRemoving                    // the examined ones are not in the log any more; after the last one
	OffsetFoundNull                       // the queue's file is not there; the first offset of the next file
	OffsetOverflowBadly                   // the offset is beyond Max; Max
	OffsetOverflowOne                     // the offset is Max: nothing yet; the offset
	OffsetTooSmall                        // the offset is below Min; Min
	NoMatchedLogicQueue                   // no such queue; 0
	NoMessageInQueue                      // the queue never had a message; 0
)

var readStatusNames = [...]string{
	"FOUND", "NO_MATCHED_MESSAGE", "MESSAGE_WAS_REMOVING", "OFFSET_FOUND_NULL", "OFFSET_OVERFLOW_BADLY",
	"OFFSET_OVERFLOW_ONE", "OFFSET_TOO_SMALL", "NO_MATCHED_LOGIC_QUEUE", "NO_MESSAGE_IN_QUEUE",
}

// String is RocketMQ's name of the status.
func (s ReadStatus) String() string {
	if s < 0 || int(s) >= len(readStatusNames) {
		return fmt.Sprintf("ReadStatus(%d)", int(s))
	}
	return readStatusNames[s]
}

// A ReadResult says where to read on and what the queue holds.
type ReadResult struct {
	Status   ReadStatus
	Next     int64 // queue offset to read from next
	Min, Max int64
	// Err is set when something kept the read from going on that may pass, as a
	// lack of memory or of file handles; Next is where it stopped.
	Err error
}

// unitsAtOnce is how many units a Read takes from the queue file at a time.
const unitsAtOnce = 128

// minScan is how many units a Read examines at least before it gives up
// finding a match: RocketMQ's 16000 bytes of queue.
const minScan = 16000 / unitSize

// maxUnwanted is how many bytes of records a Read looks at in vain before it gives up
// for now: whoever asks has others waiting.
const maxUnwanted = 4 << 20

// Read puts the messages of q from offset on that filter wants into the empty
// into, up to limit. They are valid until into.Release, which the caller owes
// whatever the status. It examines at most max(800, limit.Messages) messages, fewer
// where filter refuses large ones by their properties.
// It takes no lock that appends take.
func (s *Spool) Read(q *Queue, offset int64, limit Limit, filter Filter, into *Records) ReadResult {
	if q == nil {
		return ReadResult{Status: NoMatchedLogicQueue}
	}
	r := ReadResult{Min: q.Min(), Max: q.Max()}
	switch {
	case r.Max == 0:
		r.Status = NoMessageInQueue
		return r
	case offset < r.Min:
		r.Status, r.Next = OffsetTooSmall, r.Min
		return r
	case offset == r.Max:
		r.Status, r.Next = OffsetOverflowOne, offset
		return r
	case offset > r.Max:
		r.Status, r.Next = OffsetOverflowBadly, r.Max
		return r
	}
	defer segment.PanicOnFault()()
	limit.Messages = max(limit.Messages, 1)
	end := min(r.Max, offset+int64(max(minScan, limit.Messages)))
	s.scan(q, offset, end, limit, filter, into, &r)
	return r
}

// scan examines units [at, end) and sets the status and where to go on.
func (s *Spool) scan(q *Queue, at, end int64, limit Limit, filter Filter, into *Records, r *ReadResult) {
	if cap(into.units) == 0 {
		into.units = make([]byte, unitsAtOnce*unitSize)
	}
	r.Status = NoMatchedMessage
	unwanted := int64(0)
	for at < end && into.Len() < limit.Messages {
		n := min(end-at, unitsAtOnce)
		if filter == nil {
			n = min(n, int64(limit.Messages-into.Len()))
		}
		got, err := s.readUnits(q, at, into.units[:n*unitSize])
		if got == 0 && deviceGone(err) {
			got, err = s.readDamagedUnit(q, at, into.units)
		}
		if got == 0 {
			if errors.Is(err, fs.ErrNotExist) && into.Len() == 0 {
				r.Status = OffsetFoundNull
				at = min(end, s.units().behind(q, at))
			} else {
				s.readError(q, at, err)
				r.Err = err
			}
			break
		}
		s.bringIn(into.units[:got*unitSize], limit, filter)
		brought := 0 // bytes of what was in vain of it
		for i := range got {
			u := parseUnit(into.units[i*unitSize:])
			if filter != nil && !filter.MatchTags(u.tags) && !u.gap() {
				at++
				continue
			}
			full, err := s.take(q, u, at, limit, filter, into)
			if errors.Is(err, errUnwanted) {
				at++
				if unwanted += int64(u.size); unwanted > maxUnwanted {
					r.Next = at
					return
				}
				if brought += int(u.size); brought > limit.Bytes {
					s.bringIn(into.units[(i+1)*unitSize:got*unitSize], limit, filter)
					brought = 0
				}
				continue
			}
			if full || err != nil && !gone(err) {
				r.Next, r.Err = at, err
				return
			}
			at++
			if err != nil && into.Len() == 0 {
				r.Status = MessageWasRemoving
			} else if err == nil {
				r.Status = Found
				if into.Len() == limit.Messages {
					break
				}
			}
		}
	}
	r.Next = at
}

// readDamagedUnit reads one unit from where the device fails, or finds in the log what it
// was.
func (s *Spool) readDamagedUnit(q *Queue, at int64, buf []byte) (n int, err error) {
	if n, err = s.readUnits(q, at, buf[:unitSize]); !deviceGone(err) {
		return n, err
	}
	u, ok := s.mendUnit(q, at)
	if !ok {
		return 0, err
	}
	u.append(buf[:0])
	return 1, nil
}

var errUnwanted = errors.New("not wanted")

// take adds the record of the unit at a queue offset. full tells that it is
// over the limit; an error that the record is not there, or not wanted.
func (s *Spool) take(q *Queue, u unit, at int64, limit Limit, filter Filter, into *Records) (full bool, err error) {
	if into.Len() > 0 && limit.Bytes > 0 && into.bytes+int(u.size) > limit.Bytes && !u.gap() {
		return true, nil
	}
	if into.Len() > 0 && len(into.held) >= maxHeldPins {
		return true, nil
	}
	if u.gap() {
		return false, errNoRecord
	}
	v, err := s.intactRecord(q, u, at, into)
	if errors.Is(err, errNoRecord) {
		if u, ok := s.mendUnit(q, at); ok {
			v, err = s.intactRecord(q, u, at, into)
		}
	}
	if errors.Is(err, segment.ErrFault) && s.faultLasts(u.phys) {
		err = errNoRecord
	}
	if err != nil {
		if errors.Is(err, errNoRecord) && at >= q.min.Load() { // else it was given up just now
			s.noteUnreadable(q, at)
		}
		return false, err
	}
	if filter != nil {
		if err := wanted(&v, filter); err != nil {
			return false, err
		}
	}
	into.add(v.Bytes())
	return false, nil
}

func wanted(v *message.View, filter Filter) (err error) {
	defer segment.CatchFault(&err)
	if !filter.MatchProperties(v.Properties()) {
		return errUnwanted
	}
	if records, ok := filter.(RecordFilter); ok && !records.MatchRecord(*v) {
		return errUnwanted
	}
	return nil
}

// isOf tells whether a record is the one at an offset of a queue.
func isOf(v *message.View, q *Queue, at int64) bool {
	return v.QueueOffset() == at && v.QueueID() == q.id && string(v.Topic()) == q.topic.name || isInLight(v, q, at)
}

// intactRecord is the record of the unit at a queue offset. errNoRecord tells that
// another one is there or that it is not as it was written, segment.ErrFault that
// the device did not read it.
func (s *Spool) intactRecord(q *Queue, u unit, at int64, into *Records) (v message.View, err error) {
	defer segment.CatchFault(&err)
	v, err = s.record(u.phys, into)
	if err == nil && (!isOf(&v, q, at) || v.Size() != int(u.size) || !v.Intact()) {
		err = errNoRecord
	}
	return v, err
}

// noteUnreadable remembers that a message cannot be read though its record should
// be there. One damaged record is met by every reader.
func (s *Spool) noteUnreadable(q *Queue, at int64) {
	s.counters.unreadable.Add(1)
	s.noteLoss(Loss{Topic: q.Topic(), Queue: q.id, From: at, To: at + 1, Cause: "damaged after it was written"})
}

var errNoRecord = errors.New("no record there")

// gone tells whether an error means that a record will not be there next time.
func gone(err error) bool {
	return errors.Is(err, errNoRecord) || errors.Is(err, segment.ErrRetired)
}

// record returns the record at a log offset, pinned by into. It may fault.
func (s *Spool) record(phys int64, into *Records) (v message.View, err error) {
	seg := s.seq.Find(phys)
	if phys >= s.readable() {
		return v, errNoRecord
	}
	if seg != nil {
		err = into.pin(seg)
	}
	if seg == nil || errors.Is(err, segment.ErrRetired) && s.begin() <= phys && phys < s.seq.Base() {
		return s.heldRecord(phys, into)
	}
	if err != nil {
		return v, err
	}
	if v, err = viewAt(seg.Data()[phys-seg.Base():], phys); err != nil {
		s.counters.unreadable.Add(1)
		return v, fmt.Errorf("offset %d: %w", phys, err)
	}
	return v, nil
}

// withRecord calls f with the record of a unit, unverified, if it can be read.
func (s *Spool) withRecord(u unit, f func(v message.View)) {
	if u.gap() {
		return
	}
	var pins Records
	defer pins.Release()
	defer segment.PanicOnFault()()
	var fault error
	defer segment.CatchFault(&fault)
	if seg := s.seq.Find(u.phys); seg != nil && seg.Acquire() == nil {
		defer seg.Release()
		if v, err := viewAt(seg.Data()[u.phys-seg.Base():], u.phys); err == nil {
			f(v)
		}
	} else if v, err := s.heldRecord(u.phys, &pins); err == nil {
		f(v)
	}
}

// viewAt is the record at a log offset that data begins with. It may fault.
func viewAt(data []byte, phys int64) (message.View, error) {
	v, err := placedView(data, phys)
	if err == nil && record.IsHole(&v) {
		err = errNoRecord
	}
	return v, err
}

// placedView is the same, a hole included.
func placedView(data []byte, phys int64) (v message.View, err error) {
	v, err = message.ViewOf(data)
	if err != nil || v.PhysicalOffset() != phys {
		err = errNoRecord
	}
	return v, err
}

// ReadAt puts the one record that begins at a log offset into the empty into;
// the caller owes into.Release. The error says that there is no readable one.
func (s *Spool) ReadAt(physicalOffset int64, into *Records) (err error) {
	if physicalOffset < s.begin() {
		return fmt.Errorf("read at %d: %w, the log begins at %d", physicalOffset, errNoRecord, s.seq.Base())
	}
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	v, err := s.record(physicalOffset, into)
	if err != nil {
		return fmt.Errorf("read at %d: %w", physicalOffset, err)
	}
	into.add(v.Bytes())
	return nil
}

func (s *Spool) readError(q *Queue, at int64, err error) {
	s.counters.unreadable.Add(1)
	s.log.Error("read queue", "topic", q.Topic(), "queue", q.id, "offset", at, "err", err)
}
