package transaction

import (
	"maps"
	"math"
	"slices"
	"sync"
)

// remembered is how many decisions a table keeps at least, to tell one that is repeated from
// one that contradicts it.
const remembered = 256 << 10

// A table is what is open and what was decided lately, by the log offset of the half
// message. One that it does not have is new when it is from the part of the log that the
// table did not see yet, else it ended long ago.
type table struct {
	mu      sync.Mutex
	open    map[int64]unit
	decided map[int64]state
	older   map[int64]state // decisions before those
	olderTo int64           // log offset that their half messages are from before
	moved   map[int64]int64 // from where to where
	claims  map[int64]claim
	bursts  map[*burst]struct{} // with claims
	absent  map[int32]string    // producer groups that could not be asked, by hash; emptied with open
	seen    int64               // log offset before which every half message was taken in
	next    int64               // offset in the half topic before which it was
	first   int64               // log offset of the first open one, unless that was decided
	changes []unit              // not yet in the files
	most    int                 // decisions before the older ones are dropped
}

func newTable() *table {
	return &table{
		open: map[int64]unit{}, decided: map[int64]state{}, moved: map[int64]int64{},
		claims: map[int64]claim{}, bursts: map[*burst]struct{}{}, absent: map[int32]string{}, most: remembered,
	}
}

// stateLocked is open also for a half message that the table has not seen yet.
func (t *table) stateLocked(offset int64) state {
	if s, ok := t.decided[offset]; ok {
		return s
	}
	if s, ok := t.older[offset]; ok {
		return s
	}
	if _, ok := t.open[offset]; ok || offset >= t.seen {
		return open
	}
	return ended
}

func (t *table) decideLocked(offset int64, to state) {
	if delete(t.open, offset); len(t.open) == 0 {
		clear(t.absent)
	}
	t.decided[offset] = to
	t.changes = append(t.changes, unit{offset: offset, state: to})
}

func (t *table) decide(offset int64, to state) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decideLocked(offset, to)
}

// add takes in a half message, unless the table knows of it.
func (t *table) add(offset int64, describe func() unit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.open[offset]; ok || t.stateLocked(offset) != open {
		return
	}
	u := describe()
	t.open[offset] = u
	t.changes = append(t.changes, u)
}

// postpone sets when and how often producers were asked about an open transaction. Only what
// was asked is worth a line in the files.
func (t *table) postpone(u unit, asked bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.open[u.offset]; !ok {
		return
	}
	t.open[u.offset] = u
	if asked {
		t.changes = append(t.changes, u)
	}
}

// nowhere is the log offset of a half message that is not known any more.
const nowhere = -1

// move follows a half message that was stored anew as u.
func (t *table) move(from int64, u unit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[u.offset] = u
	t.changes = append(t.changes, u)
	if from != nowhere {
		delete(t.open, from)
		t.moved[from] = u.offset
		t.changes = append(t.changes, unit{offset: from}.movedTo(u.offset))
	}
}

// whereNow is the log offset of a half message that may have been moved.
func (t *table) whereNow(offset int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	for to := t.moved[offset]; to > offset; to = t.moved[offset] {
		offset = to
	}
	return offset
}

func (t *table) stateOf(offset int64) state {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stateLocked(offset)
}

// checksOf returns how often producers were asked about an open transaction.
func (t *table) checksOf(offset int64) uint8 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open[offset].checks
}

// hasEnded tells whether a transaction was decided. One that was given up may have been taken
// up again.
func (t *table) hasEnded(offset int64) bool {
	s := t.stateOf(offset)
	return s != open && s != givenUp
}

// isOpen tells whether nobody has decided, nor is about to.
func (t *table) isOpen(offset int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, taken := t.claims[offset]
	_, ok := t.open[offset]
	return ok && !taken
}

// sawUntil notes the log offset before which every half message was taken in, and the offset
// in the half topic.
func (t *table) sawUntil(end, next int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seen, t.next = max(t.seen, end), next
}

// free tells whether no half message before a log offset is open, when the half topic ends at
// end. It may be asked under the lock of appends, so it looks through the table only when the
// first one has been decided since.
func (t *table) free(before, end int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.seen < before && t.next < end {
		return false
	}
	if _, ok := t.open[t.first]; !ok {
		t.first = math.MaxInt64
		for offset := range t.open {
			t.first = min(t.first, offset)
		}
	}
	return t.first >= before
}

// pick returns the open transactions that are due, and those from before edge, most at the
// most, and the first in the half topic, -1 for none.
func (t *table) pick(now uint32, edge int64, most int) (due []unit, oldest int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest = -1
	for offset, u := range t.open {
		if !u.own && (oldest < 0 || offset < oldest) {
			oldest = offset
		}
		if u.due > now && offset >= edge || len(due) == most {
			continue
		}
		if _, taken := t.claims[offset]; !taken {
			due = append(due, u)
		}
	}
	return due, oldest
}

// dueAfter returns open transactions that nobody is asked about before a time, most at the most.
func (t *table) dueAfter(now uint32, most int) (later []unit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range t.open {
		if u.due > now && len(later) < most {
			later = append(later, u)
		}
	}
	return later
}

// offsets are where the open half messages are, in order.
func (t *table) offsets() []int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.open))
}

// size is the number of open transactions.
func (t *table) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open)
}

// restore takes a unit from the files.
func (t *table) restore(u unit) {
	delete(t.open, u.offset)
	switch u.state {
	case open:
		t.open[u.offset] = u
	case moved:
		t.moved[u.offset] = u.to()
	default:
		t.decided[u.offset] = u.state
	}
}

// dropBefore forgets what another broker passed in the half topic.
func (t *table) dropBefore(bound int64) {
	maps.DeleteFunc(t.open, func(offset int64, u unit) bool { return offset < bound && !u.own })
}

func (t *table) changed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.changes) > 0
}

func (t *table) anyOpen() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open) > 0
}

// take returns what has changed since it was last called, and the log offset before which
// nothing is missing then: not the records of decisions under way, nor what the dispatcher
// has yet to show.
func (t *table) take(dispatched int64) (changes []unit, read int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changes, t.changes = t.changes, nil
	return changes, t.readLocked(dispatched)
}

func (t *table) readLocked(dispatched int64) int64 {
	read := min(dispatched, t.seen)
	for b := range t.bursts {
		read = min(read, b.from)
	}
	return read
}

// takeAll is take for a new table: with every unit, but for places that the log has not any
// more.
func (t *table) takeAll(dispatched, begin int64) (units []unit, read int64) {
	t.mu.Lock()
	t.changes = nil
	units = make([]unit, 0, len(t.open)+len(t.decided)+len(t.older)+len(t.moved))
	older := t.older // which nobody changes
	for _, u := range t.open {
		units = append(units, u)
	}
	maps.DeleteFunc(t.moved, func(from, _ int64) bool { return from < begin })
	for from, to := range t.moved {
		units = append(units, unit{offset: from}.movedTo(to))
	}
	newer := len(units)
	for offset, s := range t.decided {
		units = append(units, unit{offset: offset, state: s})
	}
	read = t.readLocked(dispatched)
	t.mu.Unlock()
	for offset, s := range older {
		units = append(units, unit{offset: offset, state: s})
	}
	slices.Reverse(units[newer:]) // the newest of two counts
	return units, read
}

// forget drops the older decisions when there are many new ones. The log from an offset on
// may be read again, and then must find what was decided.
func (t *table) forget(read, end int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.decided) < t.most || read < t.olderTo {
		return
	}
	t.older, t.decided, t.olderTo = t.decided, make(map[int64]state), end
}
