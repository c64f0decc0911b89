package retention

import (
	"errors"
	"fmt"
	"maps"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A tally counts the needed bytes in each file, from the queues' entries. It follows
// appends and cursors, so it reads each entry twice. It decides whether a copy is worthwhile, never what is copied.
type tally struct {
	log    *commitlog.Log
	queues *consumequeue.Store
	floors func() map[*consumequeue.Queue]int64

	bytes   map[int64]int64 // by the log offset at which a segment or a file of retained records starts
	counted map[*consumequeue.Queue]countedRange
	budget  int64 // new entries that the current update may still read
}

// MaxEntriesPerUpdate bounds an update, because appends may wait for it. Tests lower it.
var MaxEntriesPerUpdate int64 = 1 << 20

// A countedRange is the part of a queue that a tally includes.
type countedRange struct{ from, to, deletions int64 }

func (t *tally) reset() { t.bytes, t.counted = nil, nil }

// update counts the changes since the last update, or everything if counted entries have been removed.
// complete is false if it needs another call.
func (t *tally) update() (complete bool, err error) {
	if t.bytes == nil || t.follow() != nil {
		t.bytes, t.counted = make(map[int64]int64), make(map[*consumequeue.Queue]countedRange)
		if err := t.follow(); err != nil {
			t.reset()
			return false, err
		}
	}
	return t.budget > 0, nil
}

func (t *tally) follow() error {
	t.budget = MaxEntriesPerUpdate
	floors := t.floors()
	for q := range t.counted {
		if _, ok := floors[q]; !ok {
			floors[q] = q.DispatchedMax()
		}
	}
	for q, floor := range floors {
		if err := t.move(q, floor); err != nil {
			return err
		}
	}
	return nil
}

var errRecount = errors.New("the topic was deleted")

// move makes the tally include a queue from floor to its end.
func (t *tally) move(q *consumequeue.Queue, floor int64) error {
	now := countedRange{deletions: q.Deletions(), to: q.DispatchedMax()}
	now.from = min(max(floor, q.StoredMin()), now.to)
	was, ok := t.counted[q]
	if !ok {
		was = countedRange{now.from, now.from, now.deletions}
	}
	if was.deletions != now.deletions {
		return errRecount
	}
	known := max(was.to, now.from)
	now.to = min(now.to, known+t.budget)
	t.budget -= now.to - known
	if t.counted[q] = now; now.from == now.to {
		delete(t.counted, q)
	}
	return errors.Join(
		t.add(q, was.from, min(now.from, was.to), -1),
		t.add(q, now.from, was.from, 1), // a new cursor can start before the others
		t.add(q, known, now.to, 1),
	)
}

// add adds the messages [from, to) of a queue to the counts, or subtracts them if sign is -1.
func (t *tally) add(q *consumequeue.Queue, from, to, sign int64) error {
	if from >= to {
		return nil
	}
	files, base, size := t.log.Retained().Files(), t.log.Base(), t.log.SegmentBytes()
	return t.queues.EachEntry(q, from, to, func(e consumequeue.Entry) {
		switch {
		case e.Gap:
		case e.LogOffset >= base:
			t.bytes[e.LogOffset-(e.LogOffset-base)%size] += sign * int64(e.Size)
		default:
			if i, ok := held.Search(files, e.LogOffset); ok {
				t.bytes[files[i].From] += sign * int64(e.Size)
			}
		}
	})
}

// release subtracts a queue's messages below an offset, before their entries are removed.
func (t *tally) release(q *consumequeue.Queue, below int64) {
	if was, ok := t.counted[q]; ok && was.from < below && t.move(q, below) != nil {
		t.reset()
	}
}

// replace records that f, all of which is retained, has replaced the files in its range.
func (t *tally) replace(f held.File) {
	for at := range t.bytes {
		if f.From <= at && at < f.To {
			delete(t.bytes, at)
		}
	}
	if t.bytes != nil && f.Bytes > 0 {
		t.bytes[f.From] = f.Bytes
	}
}

// AuditTally compares the running count of retained bytes with a recount. Model tests call it.
func (m *Manager) AuditTally() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	running, fresh := &m.compactor.tally, &tally{log: m.log, queues: m.queues, floors: m.floors}
	for _, t := range []*tally{running, fresh} {
		if _, err := t.update(); err != nil {
			return err
		}
		maps.DeleteFunc(t.bytes, func(_, n int64) bool { return n == 0 })
	}
	if !maps.Equal(running.bytes, fresh.bytes) {
		return fmt.Errorf("counted %v retained bytes, but there are %v", running.bytes, fresh.bytes)
	}
	return nil
}
