package streams

import (
	"cmp"
	"log/slog"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
)

const (
	timelineFile = "residence.json"
	// markEvery is the least time between two marks.
	markEvery = 500 * time.Millisecond
	// Marks are thinned to a part of their age, which leaves some 1500 of a year.
	precision = 64
	// What a crash takes from residence times is the same part of the longest, within these bounds.
	saveSoonest, saveLatest = 10 * time.Second, 10 * time.Minute
)

// A timeline says how long records have been in the log. Its clock is monotonic, runs while the
// sidecar does, and goes on after a start where it was saved. It never makes a record older than it is.
type timeline struct {
	file   *state.File
	opened time.Time
	base   time.Duration // the clock then
	saved  time.Duration // the keeper's

	mu    sync.Mutex
	marks []mark
}

// A mark says that all records before a log offset were there at a time.
type mark struct {
	At  time.Duration `json:"at"`
	End int64         `json:"end"`
}

type timelineState struct {
	Clock time.Duration `json:"clock"`
	Marks []mark        `json:"marks"`
}

func openTimeline(f *state.File, logEnd int64, log *slog.Logger) (*timeline, error) {
	loaded, err := state.LoadJSON[timelineState](f, nil)
	if err != nil {
		return nil, err
	}
	saved := cmp.Or(loaded, new(timelineState))
	l := &timeline{file: f, opened: time.Now(), base: saved.Clock, saved: saved.Clock, marks: saved.Marks}
	// A log that lost its end gets new records there, which no later start may take for old ones.
	i := l.after(logEnd)
	lost := i < len(l.marks)
	if lost {
		l.marks[i].End, l.marks = logEnd, l.marks[:i+1]
	}
	if lost || loaded == nil { // a new file takes its room while there is some
		if err := l.save(); err != nil {
			log.Error("residence times are not saved", "err", err)
		}
	}
	return l, nil
}

func (l *timeline) now() time.Duration { return l.base + time.Since(l.opened) }

// after is the index of the first mark that the record at a log offset is before.
func (l *timeline) after(offset int64) int {
	return sort.Search(len(l.marks), func(i int) bool { return l.marks[i].End > offset })
}

// mark notes the log's end now. Marks before its beginning stay: the spool keeps held records from there.
func (l *timeline) mark(end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if n := len(l.marks); n > 0 && (l.marks[n-1].End == end || now-l.marks[n-1].At < markEvery) {
		return
	}
	all := append(l.marks, mark{now, end})
	kept := all[:0]
	for i, m := range all {
		needless := len(kept) > 0 && i+1 < len(all) && all[i+1].At-kept[len(kept)-1].At <= (now-all[i+1].At)/precision
		if !needless {
			kept = append(kept, m)
		}
	}
	l.marks = kept
}

// age is the residence time of the record at a log offset.
func (l *timeline) age(offset int64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.after(offset); i < len(l.marks) {
		return l.now() - l.marks[i].At
	}
	return 0
}

// before is the log offset before which all records have an age.
func (l *timeline) before(age time.Duration) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	then := l.now() - age
	if i := sort.Search(len(l.marks), func(i int) bool { return l.marks[i].At > then }); i > 0 {
		return l.marks[i-1].End
	}
	return 0
}

// keep saves now and then while messages wait, of which oldest is the longest residence time. A
// sidecar that keeps up writes nothing.
func (l *timeline) keep(oldest time.Duration) error {
	if oldest < saveSoonest || l.now()-l.saved < min(max(oldest/precision, saveSoonest), saveLatest) {
		return nil
	}
	return l.save()
}

func (l *timeline) save() error {
	l.mu.Lock()
	saved := timelineState{l.now(), slices.Clone(l.marks)}
	l.mu.Unlock()
	l.saved = saved.Clock
	return l.file.Save(state.JSON(saved))
}
