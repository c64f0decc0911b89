package pack

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/spool/segment"
)

// reserveChunks are kept ready for a disk without room: 65536 units.
const reserveChunks = 8

// ErrGone tells that a queue does not have a unit, or has it no more.
var ErrGone = errors.New("no unit there")

// A Store is the consume queues of one store. One goroutine at a time changes them;
// Read may be called at any time.
type Store struct {
	fs    segment.FS
	dir   string
	units segment.File

	mu     sync.RWMutex // readers of a Queue's blocks against the writer
	space  space
	queues []*Queue // by number

	changed  []*Queue
	released []place     // in use until a catalog without them counts
	suspect  atomic.Bool // a sync failed: what changed may be in the page cache only
	catalog  catalog
}

// Open opens the queues in dir as they were at the checkpoint with that sequence, made
// if need be when it is 0. ErrDamaged tells that they are not to be had.
func Open(fsys segment.FS, dir string, sequence int64) (*Store, error) {
	s := &Store{fs: fsys, dir: dir}
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, err
	}
	err := s.open(sequence)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", dir, err), s.Close())
	}
	return s, nil
}

func (s *Store) open(sequence int64) (err error) {
	if s.units, err = openOrCreate(s.fs, s.path(unitsFile)); err != nil {
		return err
	}
	size, err := s.units.Size()
	if err != nil {
		return err
	}
	s.space.chunks = make([]chunk, size/chunkBytes)
	j, err := s.catalog.load(s.fs, s.dir, sequence)
	if err != nil {
		return err
	}
	s.queues = j.queues
	for _, q := range s.queues {
		for i, p := range q.blocks {
			if err := s.space.claim(p, classOf(q.first+i)); err != nil {
				return err
			}
		}
	}
	allocated, err := s.units.Allocated()
	s.space.settle(allocated >= size)
	// The first messages of a new store take a chunk for each of the two smallest classes.
	_ = s.reserve(reserveChunks + max(2-len(s.space.chunks), 0)) // a full disk must not keep a store from opening
	return err
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

// Close closes the files and leaves them as they are.
func (s *Store) Close() error {
	var errs []error
	for _, f := range []segment.File{s.units, s.catalog.file} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// Queues are all queues that have or had units.
func (s *Store) Queues() []*Queue { return used(s.queues) }

// New adds a queue without units, the next of which will be at offset 0.
func (s *Store) New(topic string, id int32) *Queue {
	q := &Queue{Topic: topic, ID: id}
	s.note(q, 0)
	return q
}

// note has the next frame tell of a queue. Frames name queues in the order of their numbers.
func (s *Store) note(q *Queue, offset int64) {
	if !q.listed {
		q.number, q.listed = uint32(len(s.queues)), true
		s.queues = append(s.queues, q)
	}
	if !q.changed {
		q.changed, q.unsynced = true, offset
		s.changed = append(s.changed, q)
	}
	q.unsynced = min(q.unsynced, offset)
}

// Write writes units from an offset on that is not behind the queue's end.
func (s *Store) Write(q *Queue, offset int64, units []byte) error {
	for len(units) > 0 {
		at, room, err := s.place(q, offset)
		if err != nil {
			return err
		}
		n := min(int64(len(units)), room*UnitLen)
		if _, err := s.units.WriteAt(units[:n], at); err != nil {
			return err
		}
		s.note(q, offset)
		offset, units = offset+n/UnitLen, units[n:]
		q.max = max(q.max, offset)
	}
	return nil
}

// place finds the unit's place, and adds a block when the queue's last one is full.
func (s *Store) place(q *Queue, offset int64) (at, room int64, err error) {
	if at, room, ok := q.find(offset); ok {
		return at, room, nil
	}
	if block, _ := locate(offset - q.origin); offset < q.origin || block != q.end() {
		return 0, 0, fmt.Errorf("write unit %d of %s/%d: %w", offset, q.Topic, q.ID, ErrGone)
	}
	// As long as there are chunks, further ones are wanted and not needed.
	if err := s.reserve(reserveChunks); err != nil && len(s.space.solid) == 0 && !s.space.hasRoom(classOf(q.end())) {
		return 0, 0, err
	}
	s.mu.Lock()
	q.blocks = append(q.blocks, s.space.take(classOf(q.end())))
	s.mu.Unlock()
	at, room, _ = q.find(offset)
	return at, room, nil
}

// reserve makes chunks ready, so that a full disk still takes units.
func (s *Store) reserve(chunks int) error {
	for len(s.space.solid) < chunks {
		n := len(s.space.chunks)
		if last := len(s.space.hollow) - 1; last >= 0 {
			n = s.space.hollow[last]
		}
		if _, err := s.units.WriteAt(make([]byte, chunkBytes), int64(n)*chunkBytes); err != nil {
			return fmt.Errorf("cannot extend %s: %w", s.path(unitsFile), err)
		}
		if n == len(s.space.chunks) {
			s.space.chunks = append(s.space.chunks, chunk{at: -1})
		} else {
			s.space.hollow = s.space.hollow[:len(s.space.hollow)-1]
		}
		s.space.solid = append(s.space.solid, n)
	}
	return nil
}

// Read fills buf with units from an offset on, at most to the end of a block, and
// returns how many there are. ErrGone tells that the queue has none there.
func (s *Store) Read(q *Queue, offset int64, buf []byte) (int, error) {
	for {
		s.mu.RLock()
		life := q.life.Load()
		at, room, ok := q.find(offset)
		s.mu.RUnlock()
		if !ok {
			return 0, ErrGone
		}
		n, err := readUnits(s.units, buf[:min(int64(len(buf)), room*UnitLen)], at)
		// A block that was given back meanwhile may be another queue's.
		if q.life.Load() == life {
			return n, err
		}
	}
}

// Restart empties a queue: its next unit will be at an offset.
func (s *Store) Restart(q *Queue, offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(q, len(q.blocks))
	q.origin, q.first, q.known = offset, 0, 0
	q.min, q.max = offset, offset
	s.note(q, offset)
}

// Advance says that units before an offset are not needed any more.
func (s *Store) Advance(q *Queue, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q.min = to
	n := 0
	for n < len(q.blocks) {
		if block, _ := locate(to - q.origin); q.first+n >= block {
			break
		}
		n++
	}
	s.release(q, n)
	s.note(q, q.max)
}

// Cut drops the units from an offset on.
func (s *Store) Cut(q *Queue, end int64) {
	q.max = end
	q.min = min(q.min, end)
	s.note(q, end)
}

// release gives the first n blocks of a queue back. Called with mu held.
func (s *Store) release(q *Queue, n int) {
	if n == 0 {
		return
	}
	s.released = append(s.released, q.blocks[:n]...)
	q.blocks, q.first = append([]place(nil), q.blocks[n:]...), q.first+n
	q.life.Add(1)
}

// free lists a chunk that nobody uses any more, and gives what is behind it back to the
// disk when there are enough of them.
func (s *Store) free(chunk int) {
	if len(s.space.solid) >= 2*reserveChunks && s.units.PunchHole(int64(chunk)*chunkBytes, chunkBytes) == nil {
		s.space.hollow = append(s.space.hollow, chunk)
		return
	}
	s.space.solid = append(s.space.solid, chunk)
}
