package consumequeue

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// Open loads the queues as they were at the checkpoint, recovers the log into them, and then fits the
// queues, tombstones and cursors to the log's end. log must be open and not yet recovered.
func Open(dir *storedir.Dir, log *commitlog.Log, st checkpoint.State, last storedir.LastRun, o Options) (*Store, commitlog.Recovered, error) {
	s := &Store{
		o: o, dir: dir, logger: dir.Logger, log: log, progress: wake.NewSignal(),
		table:      table{topics: make(map[string]*topic)},
		dispatcher: dispatcher{started: make(map[*Queue]bool)},
		tombstones: tombstones.New(dir.StateFS(), dir.Root),
	}
	s.Barrier.store, s.Deletions.store = s, s
	s.cursors = CursorSet{store: s, moved: wake.NewSignal(), movedFar: wake.NewSignal(), movedLazily: wake.NewSignal(), hurry: wake.NewSignal()}
	recovered, err := s.recover(st, last)
	if err != nil {
		return nil, recovered, errors.Join(err, s.Close())
	}
	log.SetQueues(s.findTarget)
	return s, recovered, nil
}

func (s *Store) recover(st checkpoint.State, last storedir.LastRun) (result commitlog.Recovered, err error) {
	if err := s.loadTombstones(); err != nil {
		return result, err
	}
	if err := s.openLayout(st.Slot, last); err != nil {
		return result, err
	}
	r := &replay{store: s, saved: st.Slot}
	if result, err = s.log.Recover(st, last, r); err != nil {
		return result, err
	}
	if err := r.finish(result); err != nil {
		return result, err
	}
	if !s.follower() {
		if err := s.cursors.load(st.Truncation != nil); err != nil {
			return result, err
		}
	}
	s.o.Seed = nil
	s.boundRetained()
	s.minsBase.Store(s.log.Base())
	return result, nil
}

// A replay is the commitlog.Replayer of a Store. Nothing else runs during recovery, so it takes no lock.
type replay struct {
	store *Store
	saved *checkpoint.Slot
	// oldEnds are the maximum offsets that queues with retained records had before a rebuild.
	oldEnds map[*Queue]int64
	// reserved are the offsets after the queues' uncommitted records.
	reserved map[*Queue]int64
	// restarted is set if an uncommitted record implies a tombstone; see buryOnRestart.
	restarted bool
	replayed  int64 // records
}

// replayBatch is the number of records whose entries a replay writes together. It is far above PackAbove,
// so that a replay seldom creates queue files only to pack them.
const replayBatch = 64 << 10

func (r *replay) Load(limit int64) (complete bool, err error) {
	s := r.store
	if s.o.Seed != nil {
		return false, nil
	}
	if err = s.files().load(r.saved, limit); errors.Is(err, errIncomplete) {
		s.logger.Error("queues are rebuilt from the log", "err", err)
		return false, nil
	}
	if complete = err == nil && (r.saved == nil || r.saved.MaxSum != checkpoint.Rebuild); complete {
		s.packIfNamesRestricted()
	}
	return complete, err
}

func (r *replay) Reset() error {
	s := r.store
	s.dispatcher.rebuilding, r.reserved = true, nil
	if err := s.files().reset(s.log.Base()); err != nil {
		return err
	}
	s.packIfNamesRestricted()
	if s.o.Seed != nil {
		return s.installSeed(s.o.Seed.Queues)
	}
	return r.replayRetained()
}

func (r *replay) Replay(v *message.View) error {
	if err := r.store.addRecord(v); err != nil {
		return err
	}
	if r.replayed++; r.replayed%replayBatch == 0 {
		return r.Publish()
	}
	return nil
}

func (r *replay) Reserve(v *message.View) {
	if r.reserved == nil {
		r.reserved = make(map[*Queue]int64)
	}
	r.store.eachPlace(v, func(q *Queue, at int64) {
		if v.PhysicalOffset() >= q.topic.deletedAt.Load() && at <= checkpoint.MaxQueueOffset {
			restarts, _ := r.store.restarts(q, at, v.PhysicalOffset()) // the dispatcher reports an error
			r.restarted = r.restarted || restarts || at == 0 && r.reserved[q] > 0
			r.reserved[q] = max(r.reserved[q], at+1)
		}
	})
}

// Publish leaves the entries that a full disk rejects to the dispatcher.
func (r *replay) Publish() error {
	r.store.packIfLargeLocked()
	if err := r.store.publishLocked(); !segment.NoSpace(err) {
		return err
	}
	return nil
}

// replayRetained starts a rebuild with the retained records.
func (r *replay) replayRetained() error {
	s := r.store
	files := s.log.Retained().Files()
	if len(files) == 0 {
		return nil
	}
	r.oldEnds = make(map[*Queue]int64)
	s.dispatcher.floors = s.savedFloors()
	for _, f := range files {
		err := s.log.Reader.ScanRetained(f, f.From, func(v *message.View) bool {
			s.eachPlace(v, func(q *Queue, at int64) {
				if v.PhysicalOffset() < s.log.Base() {
					r.oldEnds[q] = max(r.oldEnds[q], q.DispatchedMax())
					s.addEntry(q, at, s.entryOf(v))
				}
			})
			return true
		}, nil)
		if err = errors.Join(err, r.Publish()); err != nil {
			return err
		}
	}
	return nil
}

// savedFloors is CursorSet.Floors before the cursors are loaded.
func (s *Store) savedFloors() map[*Queue]int64 {
	if s.follower() { // its cursor files may be from any time
		return nil
	}
	saved, _ := positions.Read(s.dir.FS.ReadFile, s.dir.Root) // loading the cursors reports the error
	floors := make(map[*Queue]int64)
	for _, p := range saved {
		if !commitlog.ValidTopic(p.Topic) || p.Queue < 0 {
			continue
		}
		q := s.Queue(p.Topic, p.Queue)
		if floor, ok := floors[q]; p.Since >= q.topic.deletedAt.Load() && (!ok || p.Offset < floor) {
			floors[q] = p.Offset
		}
	}
	return floors
}

// finish fits the queues and tombstones to the recovered log, and sets the append and dispatch positions.
func (r *replay) finish(log commitlog.Recovered) error {
	s, d := r.store, &r.store.dispatcher
	if err := r.restoreEnds(); err != nil {
		return err
	}
	d.rebuilding, d.floors, d.started, d.buffers, d.storeTime = false, nil, nil, nil, log.StoreTime
	if log.End < log.From {
		if err := s.cutQueues(log.End); err != nil {
			return err
		}
	}
	if len(d.touched) > 0 { // the disk is full; dispatching again skips the entries that exist
		s.dispatched.Store(min(log.From, log.End))
	} else {
		s.dispatched.Store(log.Committed)
		s.totals.ahead = 0
	}
	if err := r.commitRestarts(); err != nil {
		return err
	}
	for _, q := range s.All() {
		next, reserved := q.next(), r.reserved[q]
		if reserved > next || reserved > 0 && q.isEmpty() {
			next = reserved
		}
		q.target.Reset(next)
	}
	return s.boundTombstones(log.End)
}

// commitRestarts dispatches a leader's whole log if that implies a tombstone, which decides the next
// offsets of the topic's queues. Such a log comes from RocketMQ's broker, whose readers have seen it all.
func (r *replay) commitRestarts() error {
	s := r.store
	if !r.restarted || s.follower() {
		return nil
	}
	r.reserved = nil
	if err := s.log.Commit(s.log.End()); err != nil {
		return err
	}
	return s.DispatchAll()
}

// restoreEnds keeps a rebuilt queue from reusing offsets if its newest messages are gone but older ones are retained.
func (r *replay) restoreEnds() error {
	s := r.store
	for q, end := range r.oldEnds {
		if q.next() < end {
			logOffset := s.log.Base()
			if e, err := s.EntryAt(q, q.DispatchedMax()-1); err == nil {
				logOffset = e.LogOffset
			}
			s.skipTo(q, end, logOffset)
		}
	}
	return r.Publish()
}

// cutQueues drops the entries of the records at or after a log offset.
func (s *Store) cutQueues(end int64) error {
	for _, q := range s.All() {
		oldMax := q.DispatchedMax()
		at, err := s.searchLogOffset(q, q.StoredMin(), oldMax, end)
		if err == nil && at < oldMax {
			q.max.Store(at)
			err = s.files().cut(q, oldMax)
		}
		if err != nil {
			return fmt.Errorf("cut queue %d of %s: %w", q.id, q.Topic(), err)
		}
	}
	s.recount()
	return nil
}

// loadMin sets a queue's minimum to the first offset from `from` on whose record the store may still have.
func (s *Store) loadMin(q *Queue, from int64) error {
	at, err := s.FirstAtOrAfter(q, from, s.log.Begin())
	q.min.Store(at)
	return err
}
