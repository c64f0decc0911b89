package mirror

import (
	"path"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Source is the file system of a master's store. It passes every call to the wrapped file system, and
// records the changes of Replicated files for the feeds. Other files are returned unwrapped.
//
// A sync of a Replicated file, or of a directory with changed names, returns once the slaves have confirmed it.
// A sync of a temporary file does not wait: its content counts only after a rename, and the confirmation of the
// directory's sync covers all earlier changes. So saving a segment.StateFile costs one round trip.
type Source struct {
	view
	store     store
	verifiers state.Verifiers

	sequence  atomic.Uint64
	changed   atomic.Uint64 // see LastChange
	confirmed atomic.Uint64 // a sequence for which confirm has succeeded

	// mu makes a change of a file and its recording one step. It is not held during a sync.
	mu       timedLock
	logEnd   func() int64
	confirm  func(seq uint64) error
	inodes   map[string]*inode // open files by their current names
	dirs     map[string]*dirState
	buffer   buffer
	expected state.Generations
}

// dirState tracks the changes of names in one directory.
type dirState struct {
	unsynced bool   // names have changed since the last recorded sync
	awaited  bool   // some of those are not cursor files
	changed  bool   // some of those are not clock files
	sequence uint64 // of the last sync that covered an awaited change
}

// NewSource wraps inner for the store in dir. All changes of Replicated files must go through the result.
func NewSource(inner segment.FS, dir string) *Source {
	s := &Source{
		store:    store{inner, dir},
		mu:       timedLock{start: time.Now()},
		logEnd:   func() int64 { return 0 },
		inodes:   map[string]*inode{},
		dirs:     map[string]*dirState{},
		expected: state.Generations{},
	}
	s.view = view{FS: inner, source: s, waits: true}
	for _, dir := range replicatedDirs {
		s.dirs[dir] = &dirState{}
	}
	s.sequence.Store(1)
	s.changed.Store(1)
	return s
}

// NoWait returns a view of s whose syncs never wait for slaves. It is meant for the spool, which syncs the
// store's directory while it holds its locks, and must not wait there for another caller's unconfirmed rename.
func (s *Source) NoWait() segment.FS { return view{FS: s.store.fs, source: s} }

// Gate makes syncs wait for slaves; until it is called, they do not. logEnd is called at each change with the
// mirror's lock held, and must not block. confirm is called after the local sync with no lock held. It returns
// once the slaves have applied the changes up to seq, and its error fails the sync.
func (s *Source) Gate(logEnd func() int64, confirm func(seq uint64) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logEnd, s.confirm = logEnd, confirm
}

// Sequence returns the sequence number of the last change, at least 1. It takes no lock.
func (s *Source) Sequence() uint64 { return s.sequence.Load() }

// LastChange is Sequence without the barriers and saves of clock files at the end. It covers all other changes up to
// an earlier result of Sequence.
func (s *Source) LastChange() uint64 { return s.changed.Load() }

// Barrier records an empty change and waits for its confirmation.
func (s *Source) Barrier() error {
	s.mu.Lock()
	seq := s.record(op{kind: opBarrier})
	s.mu.Unlock()
	return s.await(seq)
}

// await waits until the slaves have applied the changes up to seq.
func (s *Source) await(seq uint64) error {
	if seq <= s.confirmed.Load() {
		return nil
	}
	s.mu.Lock()
	confirm := s.confirm
	s.mu.Unlock()
	if confirm == nil {
		return nil
	}
	if err := confirm(seq); err != nil {
		return err
	}
	s.confirmed.Store(seq) // overwriting a higher value only costs a call of confirm
	return nil
}

// record queues an operation other than a write for all feeds, and returns its sequence number. It needs mu.
func (s *Source) record(o op) uint64 { return s.publish(&change{op: o}) }

// publish numbers a change and queues it for all feeds. It needs mu.
func (s *Source) publish(c *change) uint64 {
	c.sequence = s.sequence.Load() + 1
	if !s.countsAsBarrier(c.op) {
		s.changed.Store(c.sequence)
	}
	s.sequence.Store(c.sequence)
	if len(s.buffer.feeds) > 0 {
		c.logEnd = s.logEnd()
		s.buffer.add(c)
	}
	return c.sequence
}

// countsAsBarrier reports whether a slave that lacks o may still be elected. It needs mu.
func (s *Source) countsAsBarrier(o op) bool {
	if o.kind == opSyncDir {
		return !s.dirs[o.name].changed
	}
	return o.kind == opBarrier || isClockFile(o.name)
}

// nameChanged notes that the directory entry rel was added or removed. It needs mu.
func (s *Source) nameChanged(rel string) {
	d := s.dirs[path.Dir(rel)]
	d.unsynced = true
	d.awaited = d.awaited || !isCursorFile(rel)
	d.changed = d.changed || !isClockFile(rel)
}

// recordDirSync records the sync of a directory if names in it have changed. It returns the sequence number that
// the caller must await. That may be the one of a concurrent sync, which has covered the caller's changes.
func (s *Source) recordDirSync(dir string) uint64 {
	d := s.dirs[dir] // the map itself never changes
	if d == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.unsynced {
		if seq := s.record(op{kind: opSyncDir, name: dir}); d.awaited {
			d.sequence = seq
		}
		d.unsynced, d.awaited, d.changed = false, false, false
	}
	return d.sequence
}
