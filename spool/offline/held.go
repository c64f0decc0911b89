package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// heldFiles are the records from before the log's beginning that cursors held.
type heldFiles struct {
	listed []held.File // with a copy of a segment that is still in the log
	names  []held.File
	files  []*file          // the same ones
	floors map[string]int64 // queue to its least cursor
}

// loadHeld lists them. A copy of a segment that is still in the log says nothing new.
func (s *Store) loadHeld() error {
	entries, err := os.ReadDir(s.path(held.Dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	names, _ := held.List(entries)
	s.held.listed = names
	for _, name := range names {
		if len(s.segments) > 0 && name.From >= s.Begin() {
			break
		}
		path := filepath.Join(s.path(held.Dir), name.Name())
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		s.held.names = append(s.held.names, name)
		s.held.files = append(s.held.files, &file{path: path, size: min(info.Size(), name.Size())})
	}
	cursors, _ := s.Cursors() // damage is for verify to find
	s.held.floors = make(map[string]int64)
	for _, c := range cursors {
		name := QueueName(c.Topic, c.Queue)
		if least, ok := s.held.floors[name]; !ok || c.Offset < least {
			s.held.floors[name] = c.Offset
		}
	}
	return nil
}

// Held counts the files of records that cursors held when their part of the log went.
func (s *Store) Held() (n Files) {
	for _, f := range s.held.files {
		n.Count++
		n.Bytes += f.size
	}
	return n
}

// withHeld calls f with the content of the ith file.
func (s *Store) withHeld(i int, f func(c *held.Content)) error {
	data, err := s.acquire(s.held.files[i])
	if err != nil {
		return err
	}
	defer s.release(s.held.files[i])
	defer segment.PanicOnFault()()
	c := s.held.names[i].Content(data)
	f(&c)
	return nil
}

// withHeldRecord is withRecord before the log's beginning.
func (s *Store) withHeldRecord(offset int64, f func(v *message.View)) (err error) {
	i, ok := held.Search(s.held.names, offset)
	if ok {
		err = s.withHeld(i, func(c *held.Content) {
			var v message.View
			if v, ok, _ = c.Record(offset); ok {
				f(&v)
			}
		})
	}
	if !ok {
		return fmt.Errorf("log offset %d: %w", offset, ErrNoRecord)
	}
	return err
}

// walkHeld walks over the files. It returns the offset of the record at which the walk was stopped, or -1.
func (s *Store) walkHeld(w *visitor) (stoppedAt int64, err error) {
	stoppedAt = -1
	for i, _ := held.Search(s.held.names, w.what.From); i < len(s.held.names) && stoppedAt < 0 && err == nil && w.ctx.Err() == nil; i++ {
		err = s.withHeld(i, func(c *held.Content) {
			c.Each(w.what.From, func(v *message.View) bool {
				if len(s.segments) > 0 && v.PhysicalOffset() >= s.Begin() {
					return false
				}
				if !w.what.Record(v) {
					stoppedAt = v.PhysicalOffset()
				}
				return stoppedAt < 0
			}, func(d held.Damage) bool {
				return w.Damage(d.From, d.To, fmt.Errorf("damage in %s", filepath.Join(held.Dir, c.Name()))) == nil
			})
		})
	}
	return stoppedAt, cmp.Or(err, w.ctx.Err())
}

// addHeld lets a queue, which begins with the log, begin with its held records, as recovery
// does: after the last deleted one, or earlier at its least cursor. Its units begin at first.
func (s *Store) addHeld(q *Queue, first int64) {
	if s.held.floors == nil {
		return
	}
	if floor, ok := s.held.floors[q.Name()]; ok {
		q.min = min(q.min, max(first, floor))
	}
	start := commitlog.QueueStart{
		First: first, At: q.min,
		LogOffset: func(at int64) int64 {
			u, _ := q.unit(at) // damage is for verify to find
			return u.LogOffset
		},
		Exists: func(at int64) bool {
			u, err := q.unit(at)
			return err == nil && !u.Gap() && s.withHeldRecord(u.LogOffset, func(*message.View) {}) == nil
		},
	}
	for _, f := range slices.Backward(s.held.names) {
		if final := start.Extend(f); final {
			break
		}
	}
	q.min = start.At
}
