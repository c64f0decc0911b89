package clock

import (
	"slices"
	"sync"
	"time"
)

// maxBoots bounds the boots that a Stopwatch remembers. Time off before them does not count.
const maxBoots = 64

// An Age is the time since a moment. No step of the wall clock changes that of a moment in the present boot.
type Age struct {
	// Certain is the running time, and the time off between boots whose clocks were confirmed.
	Certain time.Duration
	// Apparent also has the time off that unconfirmed clocks show. It falls again if the clock steps back.
	// For a moment in a resumed boot it has none around that boot: no clock tells how much of that time came before it.
	Apparent time.Duration
	// Longest is Apparent with all of that time after the resumed boot.
	Longest time.Duration
}

// A Stopwatch counts running time. It goes on where it was saved, and within a boot it includes the time between two
// processes. An older State only makes ages shorter. Its methods may be called concurrently.
type Stopwatch struct {
	clock *Clock

	mu    sync.Mutex
	state State
}

// A State is a saved Stopwatch. The zero value is a new one.
type State struct {
	Running time.Duration `json:"clock"`
	Boot    string        `json:"boot,omitempty"`
	Uptime  time.Duration `json:"uptime,omitempty"` // at Running
	Boots   []Period      `json:"boots,omitempty"`  // the oldest first
}

// A Period is the running time in one boot, with the best setting that maps it to dates.
type Period struct {
	From time.Duration `json:"from"`
	Setting
	Boot string `json:"boot,omitempty"` // earlier releases saved none
}

// NewStopwatch continues a saved stopwatch, which may come from another host.
func NewStopwatch(c *Clock, saved State) *Stopwatch {
	r := c.Read()
	saved.Boots = slices.Clone(saved.Boots[max(len(saved.Boots)-maxBoots+1, 0):])
	if !r.continues(saved.Boot, saved.Uptime) || len(saved.Boots) == 0 {
		saved.Running += time.Millisecond // the moment of the save belongs to the earlier boot
		saved.Boot, saved.Uptime, saved.Boots = r.Boot, r.Uptime, append(saved.Boots, Period{From: saved.Running, Boot: r.Boot})
	}
	return &Stopwatch{clock: c, state: saved}
}

func (w *Stopwatch) advanceLocked() *State {
	r, s := w.clock.Read(), &w.state
	s.Running, s.Uptime = s.Running+max(r.Uptime-s.Uptime, 0), r.Uptime
	present := &s.Boots[len(s.Boots)-1]
	best := Setting{Zero: r.Best.At(s.Uptime - s.Running).UnixMilli(), Confirmed: r.Best.Confirmed, Resumed: r.Best.Resumed}
	present.Setting = present.Then(best, s.Running)
	return s
}

// Now returns the running time.
func (w *Stopwatch) Now() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.advanceLocked().Running
}

// State returns what to save. Besides at a stop, that is worthwhile when the last of its Boots has changed.
func (w *Stopwatch) State() State {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := *w.advanceLocked()
	s.Boots = slices.Clone(s.Boots)
	return s
}

// Since returns the age of an earlier result of Now. No moment is younger than a later one.
func (w *Stopwatch) Since(then time.Duration) Age {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.advanceLocked()
	own := len(s.Boots) - 1
	for own > 0 && s.Boots[own].From > then {
		own--
	}
	return s.ageOf(then, own)
}

// ageOf returns the age of a running time in Boots[own].
func (s *State) ageOf(then time.Duration, own int) Age {
	confirmed := func(p Period) bool { return p.Confirmed }
	set := func(p Period) bool { return IsSet(p.At(p.From)) }
	unambiguous, anyBoot := func(p Period) bool { return !p.Resumed }, func(Period) bool { return true }
	certain := timeOff(s.Boots, own, confirmed, unambiguous)
	apparent := max(certain, timeOff(s.Boots, own, set, unambiguous))
	longest := max(apparent, timeOff(s.Boots, own, set, anyBoot))
	running := max(s.Running-then, 0)
	return Age{running + certain, running + apparent, running + longest}
}

// Left returns how long it is until a date by the clock of an earlier boot, if that boot was resumed. Time off counts as
// for Age.Apparent.
func (w *Stopwatch) Left(boot string, date time.Time) (left time.Duration, resumed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.advanceLocked()
	own := slices.IndexFunc(s.Boots[:len(s.Boots)-1], func(p Period) bool { return p.Boot == boot && p.Resumed })
	if own < 0 {
		return 0, false
	}
	p := s.Boots[own]
	return date.Sub(p.At(p.From)) - s.ageOf(p.From, own).Apparent, true
}

// timeOff returns what the dates add to the running time since boots[own], or since the next boot whose clock counts
// and for which isOrigin holds. A boot that is dated after the last one does not count, and none began before an earlier one.
func timeOff(boots []Period, own int, counts, isOrigin func(Period) bool) time.Duration {
	last := len(boots) - 1
	for last > own && !counts(boots[last]) {
		last--
	}
	off := 100 * 365 * 24 * time.Hour // sums must not overflow
	for i, p := range boots[:last] {
		if gap := boots[last].AheadOf(p.Setting); counts(p) && gap > -Tolerance {
			off = min(off, max(gap, 0))
			if i >= own && isOrigin(p) {
				return off
			}
		}
	}
	return 0
}
