package clock

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// UpstreamPrefix begins the name of an upstream's clock.
const UpstreamPrefix = "upstream "

const (
	// referenceLife is how long another clock is followed from one observation. A poor crystal drifts by 10 s in it.
	referenceLife = 24 * time.Hour
	kernelName    = "the time service"
	savedName     = "the last saved time"
)

// A reference is another clock, as a setting of this host's monotonic clock. So it also judges later steps.
type reference struct {
	Setting
	at     time.Duration // of the observation
	beside int64         // the Zero of the wall clock at that time
}

// A Fault is a reason to take the wall clock for wrong. The zero value is none.
type Fault struct {
	Unset bool          // it shows an impossible date
	Ahead time.Duration // of another clock, or behind it if negative
	Of    string        // the name of that clock, or empty if none is known
}

// Fault returns what is wrong with the wall clock.
func (c *Clock) Fault() Fault {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLocked()
	return c.fault
}

// Observe records the time that another host has just told, in response to a request that has taken some time.
// The name is for people, as in "upstream core", and there must be few of them. c may be nil.
func (c *Clock) Observe(name string, told time.Time, took time.Duration) {
	if c == nil || took > Tolerance/2 || !IsSet(told) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.readLocked().Uptime
	seen := Setting{Zero: told.Add(took/2 - now).UnixMilli()}
	// Servers tell whole seconds, and the size of a Fault must not flicker with them.
	known, ok := c.references[name]
	if ok && seen.AheadOf(known.Setting).Abs() <= time.Second+took {
		seen = known.Setting
	}
	c.references[name] = reference{seen, now, c.wall.Zero}
	if seen != known.Setting || known.beside != c.wall.Zero {
		c.judgeLocked(now)
	}
}

// Trust says whether an upstream is the core that has enrolled this edge; see Reading.Core.
func (c *Clock) Trust(name string, trusted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trusted[name] = trusted
}

// Awaits reports whether the time of an upstream could correct the timestamps of this boot.
func (c *Clock) Awaits(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.readLocked()
	return !IsSet(r.BestTime()) || (r.Wall.Resumed && r.Core.Zero == 0 && c.trusted[name])
}

// Forget drops the observation of a host that this node has no more to do with.
func (c *Clock) Forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.references, name)
	c.judgeLocked(c.readLocked().Uptime)
}

// Observed returns the other clocks whose names have a prefix, as settings of Reading.Uptime.
func (c *Clock) Observed(prefix string) (settings []Setting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, r := range c.references {
		if strings.HasPrefix(name, prefix) {
			settings = append(settings, r.Setting)
		}
	}
	return settings
}

// Majority returns a setting with which more than half of the clocks agree, and at least two. It reorders clocks.
func Majority(clocks []Setting) (median Setting, ok bool) {
	if len(clocks) < 2 {
		return Setting{}, false
	}
	slices.SortFunc(clocks, func(a, b Setting) int { return cmp.Compare(a.Zero, b.Zero) })
	median, agreeing := clocks[len(clocks)/2], 0
	for _, s := range clocks {
		if s.AheadOf(median).Abs() < Tolerance {
			agreeing++
		}
	}
	return median, 2*agreeing > len(clocks)
}

func (c *Clock) askKernelLocked(now time.Duration) {
	if c.o.Kernel == nil {
		return
	}
	if told, synchronized := c.o.Kernel(); synchronized && told.Sub(c.wall.At(now)).Abs() < Tolerance {
		c.references[kernelName] = reference{c.wall, now, c.wall.Zero}
	}
}

// judgeLocked confirms the wall clock if the time service or a majority of all clocks agrees with it. It finds fault with one
// that is not confirmed and that anything contradicts.
func (c *Clock) judgeLocked(now time.Duration) {
	maps.DeleteFunc(c.references, func(_ string, r reference) bool { return now-r.at > referenceLife })
	agreeing, synchronized, fault := 0, false, Fault{Unset: !IsSet(c.wall.At(now))}
	independent := false // a clock agrees that has not lost its power together with this one
	if ahead := c.wall.AheadOf(c.saved); ahead <= -Tolerance && IsSet(c.saved.At(now)) {
		fault.Ahead, fault.Of = ahead, savedName
	}
	for _, name := range slices.Sorted(maps.Keys(c.references)) {
		if ahead := c.wall.AheadOf(c.references[name].Setting); ahead.Abs() >= Tolerance {
			fault.Ahead, fault.Of = ahead, name
		} else {
			agreeing, synchronized = agreeing+1, synchronized || name == kernelName
			independent = independent || name == kernelName || strings.HasPrefix(name, UpstreamPrefix)
		}
	}
	c.wall.Confirmed = !fault.Unset && (synchronized || agreeing > 0 && 2*agreeing >= len(c.references) && !c.upstreamsObjectLocked())
	if c.wall.Confirmed {
		fault, c.saved = Fault{}, Setting{}
	}
	c.wall.Synchronized = c.wall.Confirmed && synchronized
	if c.wall.Confirmed && independent {
		c.wall.Resumed = false
	}
	c.best, c.fault, c.judgedAt = c.best.Then(c.wall, now), fault, now
	c.followUpstreamLocked(now)
	c.followCoreLocked()
}

// followCoreLocked keeps the time of a core that is ahead of a resumed wall clock, also through an outage. Time switched off
// cannot explain a core that is behind.
func (c *Clock) followCoreLocked() {
	if !c.wall.Resumed {
		c.core = Setting{}
		return
	}
	for _, name := range slices.Sorted(maps.Keys(c.references)) {
		if !c.trusted[name] {
			continue
		}
		switch told := c.references[name].Setting; {
		case told.AheadOf(c.wall) < Tolerance:
			c.core = Setting{}
		case told.AheadOf(c.core).Abs() >= Tolerance: // the masters of a core differ a little
			c.core = told
		}
		return
	}
}

// followUpstreamLocked keeps the time of an upstream that contradicts the wall clock. That time replaces only an
// impossible date, because of two possible ones either may be wrong.
func (c *Clock) followUpstreamLocked(now time.Duration) {
	other := c.references[c.fault.Of]
	if !strings.HasPrefix(c.fault.Of, UpstreamPrefix) || other.beside != c.wall.Zero {
		c.told = Setting{}
		return
	}
	if other.AheadOf(c.told).Abs() >= Tolerance { // the servers behind one address differ a little
		c.told = other.Setting
	}
	if c.fault.Unset {
		c.best = c.best.Then(c.told, now)
	}
}

// upstreamsObjectLocked reports whether upstreams have told their times, and none agrees. Replicas cannot outvote that:
// the hosts of a site lose power together, and then boot with the same wrong time.
func (c *Clock) upstreamsObjectLocked() (object bool) {
	for name, r := range c.references {
		if !strings.HasPrefix(name, UpstreamPrefix) {
			continue
		}
		if c.wall.AheadOf(r.Setting).Abs() < Tolerance {
			return false
		}
		object = true
	}
	return object
}
