package clock

import (
	"slices"
	"sort"
	"sync"
	"time"
)

const (
	// markEvery is the least time between two marks.
	markEvery = 500 * time.Millisecond
	// Precision says that marks are thinned to this part of their age, which leaves some 1500 of a year.
	Precision = 64
)

// A Timeline says how long records have been in a log, without their timestamps. It may make them younger than they are.
// Its methods may be called concurrently.
type Timeline struct {
	watch *Stopwatch

	mu    sync.Mutex // taken before that of watch
	marks []Mark
}

// A Mark says that all records before a log offset were there at a running time.
type Mark struct {
	At  time.Duration `json:"at"`
	End int64         `json:"end"`
}

// A TimelineState is a saved Timeline. The zero value is a new one.
type TimelineState struct {
	State
	Marks []Mark `json:"marks"`
}

// NewTimeline continues a saved timeline. shortened reports that the log has lost its end. The timeline must then be saved
// before the log grows, or a later start would take the new records for old ones.
func NewTimeline(c *Clock, saved TimelineState, logEnd int64) (l *Timeline, shortened bool) {
	l = &Timeline{watch: NewStopwatch(c, saved.State), marks: slices.Clone(saved.Marks)}
	return l, l.Forget(logEnd)
}

// Forget makes the records from a log offset on new again, until the next mark. It reports whether any had an age.
func (l *Timeline) Forget(from int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.after(from)
	switch {
	case i == len(l.marks):
		return false
	case i > 0 && l.marks[i-1].End == from:
		l.marks = l.marks[:i]
	default:
		l.marks[i].End, l.marks = from, l.marks[:i+1]
	}
	return true
}

// after returns the index of the first mark that the record at a log offset is before.
func (l *Timeline) after(offset int64) int {
	return sort.Search(len(l.marks), func(i int) bool { return l.marks[i].End > offset })
}

// Mark notes the log's end now. Marks before its beginning stay: the spool keeps held records from there.
func (l *Timeline) Mark(end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.marks); n == 0 || l.watch.Now()-l.marks[n-1].At >= markEvery {
		l.markLocked(end)
	}
}

func (l *Timeline) markLocked(end int64) {
	if n := len(l.marks); n > 0 && l.marks[n-1].End >= end {
		return
	}
	s := l.watch.State()
	l.marks = append(l.marks, Mark{s.Running, end})
	kept := l.marks[:1]
	for i := 1; i < len(l.marks); i++ {
		if i+1 == len(l.marks) || s.needs(kept[len(kept)-1], l.marks[i], l.marks[i+1]) {
			kept = append(kept, l.marks[i])
		}
	}
	l.marks = kept
}

// needs reports whether the records before m would become too young without it. The last mark of a boot always stays.
func (s *State) needs(previous, m, next Mark) bool {
	return next.At-previous.At > (s.Running-next.At)/Precision ||
		slices.ContainsFunc(s.Boots, func(p Period) bool { return m.At < p.From && p.From <= next.At })
}

// Age returns the age of the record at a log offset.
func (l *Timeline) Age(offset int64) Age {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.after(offset); i < len(l.marks) {
		return l.watch.Since(l.marks[i].At)
	}
	return Age{}
}

// Left is Stopwatch.Left.
func (l *Timeline) Left(boot string, date time.Time) (left time.Duration, resumed bool) {
	return l.watch.Left(boot, date)
}

// Before returns the log offset before which all records are old enough.
func (l *Timeline) Before(old func(Age) bool) (offset int64) {
	return l.before(func(at time.Duration) bool { return old(l.watch.Since(at)) })
}

// BeforeRunning is Before for an age in running time alone.
func (l *Timeline) BeforeRunning(age time.Duration) (offset int64) {
	now := l.watch.Now()
	return l.before(func(at time.Duration) bool { return now-at >= age })
}

func (l *Timeline) before(old func(at time.Duration) bool) (offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := sort.Search(len(l.marks), func(i int) bool { return !old(l.marks[i].At) }); i > 0 {
		return l.marks[i-1].End
	}
	return 0
}

// BootOffset returns the log offset before which all records are from earlier boots. Only their ages depend on the wall clock.
func (l *Timeline) BootOffset() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	boots := l.watch.State().Boots
	i := sort.Search(len(l.marks), func(i int) bool { return l.marks[i].At >= boots[len(boots)-1].From })
	if i == 0 {
		return 0
	}
	return l.marks[i-1].End
}

// State marks the log's end, and returns what to save.
func (l *Timeline) State(end int64) TimelineState {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.markLocked(end)
	return TimelineState{l.watch.State(), slices.Clone(l.marks)}
}
