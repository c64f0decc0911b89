package consumequeue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

const (
	// passBytes is how much of the log one pass reads before it publishes.
	passBytes = 4 << 20
	// maxGap is the largest plausible number of offsets that one record skips.
	maxGap          = 16 << 20
	dispatchBackoff = 100 * time.Millisecond
	// gapsPerWrite bounds the memory for a long run of gaps.
	gapsPerWrite = 4096
)

// A dispatcher is the state of dispatch, guarded by Store.mu. A pass collects the entries of some
// records, writes each queue's entries with one write, and makes them readable.
type dispatcher struct {
	touched   []*Queue // queues with pending entries
	buffers   [][]byte // free buffers for pending entries
	lastTopic *topic   // of the previous record
	storeTime int64    // of the newest dispatched record, ms
	summaries commitlog.SummaryReader

	rebuilding bool             // recovery is replaying the whole log into empty queues
	floors     map[*Queue]int64 // of the saved cursors, while retained records are rebuilt
	started    map[*Queue]bool  // queues whose first message recovery has found; nil afterwards
}

// RunDispatch follows the log until ctx ends. It counts and skips unreadable records, and retries failed writes.
func (s *Store) RunDispatch(ctx context.Context) {
	s.Barrier.endDispatchByReaders()
	for failing := false; ctx.Err() == nil; {
		var more bool
		// The ballast's space is used at once, before another program takes it.
		err := s.dir.WithBallast(func() (err error) {
			more, err = s.Dispatch()
			return err
		})
		switch {
		case err != nil:
			s.dispatchErrors.Add(1)
			if !failing {
				s.logger.Error("cannot dispatch; retrying", "offset", s.Dispatched(), "err", err)
			}
			failing = true
			wake.Sleep(ctx, dispatchBackoff)
		case !more:
			failing = false
			s.log.CommittedSignal().Wait(ctx)
		}
	}
}

// DispatchAll dispatches all committed records.
func (s *Store) DispatchAll() error {
	for {
		if more, err := s.Dispatch(); err != nil {
			return fmt.Errorf("dispatch: %w", err)
		} else if !more {
			return nil
		}
	}
}

// Dispatch runs one pass. more is false if there was nothing to dispatch.
func (s *Store) Dispatch() (more bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dispatchLocked()
}

func (s *Store) dispatchLocked() (more bool, err error) {
	if len(s.dispatcher.touched) > 0 { // left by a failed pass
		if err := s.publishLocked(); err != nil {
			return true, err
		}
	}
	s.packIfLargeLocked()
	from, to := max(s.Dispatched(), s.log.Base()), s.log.Committed()
	if to = min(to, s.log.Repairs.Limit(from)); from >= to {
		return false, nil
	}
	next := s.collectSummaries(from, to)
	if next == from {
		next, err = s.collectRecords(from, to)
	}
	err = errors.Join(err, s.publishLocked())
	if len(s.dispatcher.touched) == 0 && next > s.Dispatched() {
		s.dispatched.Store(next)
		s.totals.ahead = 0
	}
	s.progress.Notify()
	s.Barrier.endPass()
	return true, err
}

// collectSummaries collects entries without reading the log, as far as it can, and returns where it stopped.
func (s *Store) collectSummaries(from, to int64) (next int64) {
	d := &s.dispatcher
	summaries := d.summaries.Read(s.log, from, to)
	for i := range summaries {
		r := &summaries[i]
		if r.Target != nil {
			d.storeTime = r.StoreTime
		}
		if r.Queued {
			s.addEntry(QueueOf(r.Target), r.QueueOffset, Entry{LogOffset: r.Offset, Size: r.Size, TagsCode: r.TagsCode})
		}
		from = r.End()
	}
	return from
}

// collectRecords collects the entries of one pass from the log, and returns where it stopped.
func (s *Store) collectRecords(from, to int64) (next int64, err error) {
	var addErr error
	next, err = s.log.Reader.Scan(from, to, commitlog.Visitor{
		Verify: s.dir.HasPeers, // a damaged header would misplace the record permanently, although a peer has it
		Record: func(v *message.View) bool {
			if v.PhysicalOffset() >= from+passBytes {
				return false
			}
			addErr = s.addRecord(v)
			return addErr == nil
		},
		Damage: func(d commitlog.Damage) error {
			cause := commitlog.CauseRot
			if d.Fault != nil {
				cause = "the device cannot read it"
			}
			s.dir.RecordDamage(storedir.Repair{From: d.From, To: d.To, Cause: cause})
			if s.log.Repairs.Limit(d.From) == d.From {
				return commitlog.ErrRepairing
			}
			s.badRecords.Add(1)
			s.logger.Error("record skipped", "offset", d.From, "bytes", d.To-d.From, "cause", cause)
			return nil
		},
	})
	if errors.Is(err, commitlog.ErrRepairing) {
		err = nil
	}
	return next, errors.Join(err, addErr)
}

// addRecord adds the pending entries of a record. After an error, it must be called with that record again.
func (s *Store) addRecord(v *message.View) (err error) {
	s.dispatcher.storeTime = v.StoreTimestamp()
	s.eachPlace(v, func(q *Queue, at int64) {
		if err == nil && at < q.next() {
			err = s.buryOnRestart(q, at, v.PhysicalOffset())
		}
		if err == nil {
			s.addEntry(q, at, s.entryOf(v))
		}
	})
	return err
}

func (s *Store) entryOf(v *message.View) Entry {
	return Entry{LogOffset: v.PhysicalOffset(), Size: int32(v.Size()), TagsCode: v.TagsCode(s.o.DelayLevels)}
}

// eachPlace calls f with a record's queue and offset, and then with those of its light queues.
func (s *Store) eachPlace(v *message.View, f func(q *Queue, at int64)) {
	if !commitlog.Queued(v.SysFlag()) {
		return
	}
	d := &s.dispatcher
	if d.lastTopic == nil || d.lastTopic.name != string(v.Topic()) {
		d.lastTopic = topicNamed(s, v.Topic())
	}
	if v.QueueID() < 0 || !commitlog.ValidTopic(d.lastTopic.name) {
		return
	}
	f(d.lastTopic.queue(v.QueueID()), v.QueueOffset())
	message.EachLightQueue(v.Properties(), func(name []byte, at int64) {
		if tp := topicNamed(s, name); commitlog.ValidTopic(tp.name) {
			f(tp.queue(0), at)
		}
	})
}

// addEntry adds the pending entry for a queue offset, unless the topic was deleted after the record.
func (s *Store) addEntry(q *Queue, at int64, e Entry) {
	if e.LogOffset >= q.topic.deletedAt.Load() && (at == q.next() || s.skipTo(q, at, e.LogOffset)) {
		s.dispatcher.add(q, e)
	}
}

// skipTo makes at the next offset of q. It returns false if the record already has its entry, as
// when the log is dispatched again, or if its offset is implausible.
func (s *Store) skipTo(q *Queue, at, logOffset int64) bool {
	d, next := &s.dispatcher, q.next()
	empty := len(q.pending) == 0 && q.min.Load() == q.max.Load()
	// If a queue's first two records disagree, the second wins: no CRC covers the offset in RocketMQ's records.
	onlyFirst := d.started[q] && next-q.min.Load() == 1
	switch {
	case at < 0 || at > checkpoint.MaxQueueOffset:
		return s.rejectOffset(q, at, logOffset)
	// The next offset of an empty queue may be a guess, and a replicated store dispatches after its recovery.
	case next == 0 || (d.rebuilding || s.replicated()) && empty || onlyFirst && at < next:
		return s.startQueue(q, at)
	case at < next:
		return false
	case at-next > maxGap && d.rebuilding && len(s.log.Retained().Files()) > 0:
		return s.startQueue(q, at) // its retained records were consumed long ago
	case at-next > maxGap:
		return s.rejectOffset(q, at, logOffset)
	}
	if d.rebuilding && s.endsInRetained(q) { // retention may have deleted what no cursor retains
		deleted := at
		if floor, ok := d.floors[q]; ok {
			deleted = min(max(floor, next), at)
		}
		s.addGaps(q, deleted-next, min(logOffset, s.log.CompleteFrom()-1))
		if deleted == at {
			return true
		}
		next = deleted
	}
	s.gaps.Add(at - next)
	s.logger.Error("messages missing from queue", "topic", q.Topic(), "queue", q.id, "from", next, "to", at)
	s.dir.RecordLoss(storedir.Loss{Topic: q.Topic(), Queue: q.id, From: next, To: at, Cause: "no record in the log"})
	s.addGaps(q, at-next, logOffset)
	return true
}

// endsInRetained reports whether the last entry of q is that of a retained record.
func (s *Store) endsInRetained(q *Queue) bool {
	last, err := s.lastLogOffset(q)
	return err == nil && last < s.log.CompleteFrom()
}

// addGaps adds n gaps to q. It writes a long run in parts, and leaves a failure for the end of the pass to report.
func (s *Store) addGaps(q *Queue, n, logOffset int64) {
	for i, failed := int64(1), false; i <= n; i++ {
		if s.dispatcher.add(q, gapEntry(logOffset)); i%gapsPerWrite == 0 && !failed {
			failed = s.publishLocked() != nil
		}
	}
}

func (s *Store) rejectOffset(q *Queue, at, logOffset int64) bool {
	s.badRecords.Add(1)
	s.logger.Error("record with impossible queue offset", "topic", q.Topic(), "queue", q.id, "offset", logOffset, "want", q.next(), "got", at)
	return false
}

// startQueue makes at the first offset of a queue whose earlier messages are no longer in the log.
func (s *Store) startQueue(q *Queue, at int64) bool {
	d, was := &s.dispatcher, q.max.Load()
	first, err := s.files().restart(q, at)
	if err != nil {
		s.totals.maxSum += q.max.Load() - was
		s.logger.Error("cannot restart a queue at its first stored message", "topic", q.Topic(), "queue", q.id, "err", err)
		return false
	}
	s.totals.maxSum += first - was
	s.totals.minValid = false
	if was == 0 && first > 0 {
		s.totals.nonEmpty++
	}
	if d.started != nil {
		d.started[q] = true
	}
	q.pending = q.pending[:0]
	q.setBounds(at, first)
	s.addGaps(q, at-first, 0)
	return true
}

func (d *dispatcher) add(q *Queue, e Entry) {
	if len(q.pending) == 0 {
		d.touched = append(d.touched, q)
		if n := len(d.buffers); q.pending == nil && n > 0 {
			q.pending, d.buffers = d.buffers[n-1], d.buffers[:n-1]
		}
	}
	q.pending = AppendEntry(q.pending, e)
}

// publishLocked writes the pending entries and makes them readable. A queue whose write fails keeps its entries.
func (s *Store) publishLocked() error {
	d := &s.dispatcher
	var errs []error
	failed, written := d.touched[:0], s.writeTogether(d.touched)
	for _, q := range d.touched {
		from, to := q.max.Load(), q.next()
		if !written {
			if err := s.files().write(q, from, q.pending); err != nil {
				errs = append(errs, fmt.Errorf("%s queue %d: %w", q.Topic(), q.id, err))
				failed = append(failed, q)
				continue
			}
		}
		if from == 0 {
			s.totals.nonEmpty++
		}
		s.totals.maxSum += to - from
		s.totals.ahead += to - from
		d.buffers, q.pending = append(d.buffers, q.pending[:0]), nil
		q.max.Store(to)
		q.Wake()
	}
	clear(d.touched[len(failed):])
	d.touched = failed
	return errors.Join(errs...)
}
