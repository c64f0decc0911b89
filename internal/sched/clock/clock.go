package clock

import (
	"cmp"
	"sync"
	"time"
)

const (
	// Tolerance is how far two clocks may be apart and still agree.
	Tolerance = time.Minute
	// minStep is the smallest change of the wall clock that counts as a step. Smaller ones add up.
	minStep = 500 * time.Millisecond
	// judgeEvery is how long a verdict on the wall clock holds while nothing happens.
	judgeEvery = 5 * time.Second
	// SaveInterval is the longest time between two saves of the reading that Restore gets.
	SaveInterval = time.Hour
	// resumeWithin is how far after that reading a boot counts as resumed. The host may have saved its own time last, and
	// has needed some minutes to shut down and to boot.
	resumeWithin = SaveInterval + 10*time.Minute
)

// Options replace parts of the host. The zero value is the real host, without a word from its kernel.
type Options struct {
	Wall   func() time.Time // nil means time.Now
	Boot   string           // empty means Boot()
	Kernel func() (now time.Time, synchronized bool)
}

// A Clock is the wall clock of one node, and what is known about it. It has no goroutine, so it notices a step when
// it is read. Its methods may be called concurrently, and its lock is a leaf.
type Clock struct {
	o Options

	mu           sync.Mutex
	wall, best   Setting
	told, core   Setting
	trusted      map[string]bool // the names of the cores that have enrolled this edge
	judgedAt     time.Duration
	references   map[string]reference // by name
	saved        Setting              // no right clock is earlier, unless the saved time was wrong
	fault        Fault
	afterResumed bool // the boot before this one has ended as a resumed one
}

// A Setting maps a monotonic clock to dates. The wall clock keeps one from a step to the next.
type Setting struct {
	Zero      int64 `json:"zero"` // the date at which the monotonic clock showed 0, in ms since 1970
	Confirmed bool  `json:"confirmed,omitempty"`
	// Synchronized says that the time service has confirmed it. Other hosts may have booted with the same wrong time.
	Synchronized bool `json:"synchronized,omitempty"`
	// Resumed says that the boot began at the saved time, as a host without a battery clock does, and that the clock has
	// since been neither set, nor confirmed by a time service or an upstream. It may be behind by any time switched off.
	Resumed bool `json:"resumed,omitempty"`
}

// At returns the date of a reading of the monotonic clock.
func (s Setting) At(monotonic time.Duration) time.Time { return time.UnixMilli(s.Zero).Add(monotonic) }

// AheadOf returns how much later the dates of s are than those of other.
func (s Setting) AheadOf(other Setting) time.Duration { return s.At(0).Sub(other.At(0)) }

// Then returns the better of s and a later setting of the same boot, when the monotonic clock shows now. A step is taken
// for a correction, unless it leaves a confirmed time for one that is not, or a possible date for an impossible one.
func (s Setting) Then(next Setting, now time.Duration) Setting {
	if s.Confirmed && !next.Confirmed || IsSet(s.At(now)) && !IsSet(next.At(now)) {
		return s
	}
	return next
}

// PausedBefore reports whether s and a later setting of the same boot were both right, though far apart. The monotonic
// clock has then stood still, as in a paused virtual machine.
func (s Setting) PausedBefore(next Setting) bool {
	return s.Synchronized && next.Confirmed && next.AheadOf(s) >= Tolerance
}

// A Reading is one moment by all clocks.
type Reading struct {
	Boot   string        `json:"boot"`
	Uptime time.Duration `json:"uptime"` // with the time that the host was suspended
	Time   time.Time     `json:"-"`      // as the wall clock shows it
	Wall   Setting       `json:"-"`      // of the wall clock; within a process, Zero changes only at a step
	Best   Setting       `json:"best"`   // the best of this boot; see Setting.Then
	Told   Setting       `json:"-"`      // of an upstream that has contradicted the wall clock since its last step, or zero
	Core   Setting       `json:"-"`      // of a trusted upstream that is ahead of a resumed wall clock, or zero; only for timestamps
}

// BestTime returns Time, unless a better setting is known.
func (r Reading) BestTime() time.Time { return r.Time.Round(0).Add(r.Best.AheadOf(r.Wall)) }

// New returns a clock that nothing has confirmed.
func New(o Options) *Clock {
	o.Boot = cmp.Or(o.Boot, Boot())
	c := &Clock{o: o, references: map[string]reference{}, trusted: map[string]bool{}, judgedAt: -judgeEvery}
	c.Read()
	return c
}

// Now returns what the wall clock shows.
func (c *Clock) Now() time.Time {
	if c.o.Wall != nil {
		return c.o.Wall()
	}
	return time.Now()
}

// Read returns the present moment. It is cheap enough for each batch of messages.
func (c *Clock) Read() Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.readLocked()
}

func (c *Clock) readLocked() Reading {
	r, stepped := c.sample(), false
	// A pause of this thread between the two clocks looks like a step, so it takes two samples that agree.
	for previous, tries := c.wall, 0; r.Wall.AheadOf(previous).Abs() >= minStep && tries < 3; tries++ {
		boot.noteSuspension()
		previous, r = r.Wall, c.sample()
	}
	if r.Wall.AheadOf(c.wall).Abs() >= minStep {
		r.Wall.Resumed = c.wall.Resumed && r.Wall.AheadOf(c.wall).Abs() < Tolerance
		c.wall, stepped = r.Wall, true
	}
	if stepped || r.Uptime-c.judgedAt >= judgeEvery {
		c.askKernelLocked(r.Uptime)
		c.judgeLocked(r.Uptime)
	}
	r.Wall, r.Best, r.Told, r.Core = c.wall, c.best, c.told, c.core
	return r
}

func (c *Clock) sample() Reading {
	now := time.Now()
	r := Reading{Boot: c.o.Boot, Uptime: Uptime(now) + time.Duration(boot.suspended.Load()), Time: now}
	if c.o.Wall != nil {
		r.Time = c.o.Wall()
	}
	r.Wall.Zero = r.Time.Add(-r.Uptime).UnixMilli()
	return r
}

// continues reports whether r is a later reading of the monotonic clock that has given an earlier one.
func (r Reading) continues(boot string, uptime time.Duration) bool {
	return r.Boot == boot && r.Uptime > uptime-minStep
}

// Restore tells the clock the last reading that this host has saved.
func (c *Clock) Restore(saved Reading) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.readLocked()
	if r.continues(saved.Boot, saved.Uptime) {
		c.best = saved.Best.Then(c.best, r.Uptime)
		c.wall.Resumed = saved.Best.Resumed && c.wall.AheadOf(saved.Best).Abs() < Tolerance
	} else {
		c.saved.Zero = max(c.saved.Zero, saved.Best.At(saved.Uptime-r.Uptime).UnixMilli())
		c.wall.Resumed = IsSet(r.Time) && c.wall.AheadOf(c.saved) < resumeWithin
		c.afterResumed = saved.Best.Resumed
	}
	c.judgeLocked(r.Uptime)
}
