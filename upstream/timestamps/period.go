package timestamps

import (
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

const (
	// open is the end of a period that has none yet.
	open = math.MaxInt64
	// jitter is how far two processes may differ about one setting of the clock.
	jitter = 500 * time.Millisecond
	// slack is how far, in ms, a time may be outside the period in which it was given.
	slack = 2000
	// maxRevisions bounds the datings of a period and the cuts of a source. The oldest corrections are forgotten.
	maxRevisions = 16
)

// A period is the part of the log that was stamped with one setting of the wall clock.
type period struct {
	Boot      string   `json:"boot"`
	From      int64    `json:"from"` // log offsets
	To        int64    `json:"to"`
	First     int64    `json:"first"` // bounds of the stored times, ms
	Last      int64    `json:"last"`
	Datings   []dating `json:"datings"`        // the first is that of the stored times; replaced, never changed
	Told      int64    `json:"told,omitempty"` // the Zero of an upstream that contradicts the newest dating
	Dismissed bool     `json:"dismissed,omitempty"`
}

// A dating is the setting that gives the messages of a period their times, from a revision of the Table on.
type dating struct {
	clock.Setting
	Revision  int64 `json:"revision,omitempty"`
	Delivered bool  `json:"delivered,omitempty"` // an upstream has accepted a message with it
	Until     int64 `json:"until,omitempty"`     // the stored time, in ms, at which the next dating replaced it; 0 if unknown
}

func within(limit time.Duration, a, b clock.Setting) bool { return a.AheadOf(b).Abs() < limit }

func (p *period) stored() clock.Setting { return p.Datings[0].Setting }

func (p *period) newest() dating { return p.Datings[len(p.Datings)-1] }

// datingAt returns the index of the dating that holds at a revision.
func (p *period) datingAt(revision int64) int {
	i := len(p.Datings) - 1
	for i > 0 && p.Datings[i].Revision > revision {
		i--
	}
	return i
}

// shift returns the ms that a revision adds to the stored times.
func (p *period) shift(revision int64) int64 {
	return p.Datings[p.datingAt(revision)].Zero - p.stored().Zero
}

// covers reports whether a time can stem from the period. After a crash, an import or a run of an earlier release, its
// offsets may also have the records of another setting.
func (p *period) covers(ms int64) bool { return ms+slack >= p.First && ms-slack <= p.Last }

// sameBoot reports whether r is from the monotonic clock that the period's settings refer to.
func (p *period) sameBoot(r clock.Reading) bool {
	return p.Boot == r.Boot && p.stored().At(r.Uptime).UnixMilli()+slack >= p.First
}

// follow updates a period of the present boot. A new dating gets the given revision.
func (p *period) follow(r clock.Reading, revision int64) {
	if p.To == open && within(jitter, p.stored(), r.Wall) {
		p.Last = open
	} else if p.Last == open {
		p.Last = p.stored().At(r.Uptime).UnixMilli()
	}
	current := p.newest()
	best := p.bestSetting(r)
	p.Datings = slices.Clone(p.Datings)
	switch {
	case within(jitter, best, current.Setting):
		best.Zero, best.Synchronized = current.Zero, best.Synchronized || current.Synchronized
		p.Datings[len(p.Datings)-1].Setting = best
	case current.PausedBefore(best) && !within(clock.Tolerance, best, p.stored()):
	default:
		if len(p.Datings) == maxRevisions {
			p.Datings = slices.Delete(p.Datings, 1, 2)
		}
		p.Datings[len(p.Datings)-1].Until = p.stored().At(r.Uptime).UnixMilli()
		p.Datings = append(p.Datings, dating{Setting: best, Revision: revision})
	}
	p.noteContradiction(r.Told, p.newest().Zero != current.Zero)
}

// bestSetting returns the setting that should date the period now.
func (p *period) bestSetting(r clock.Reading) clock.Setting {
	if r.Core.Zero != 0 {
		return r.Core
	}
	if r.Wall.Resumed && !p.newest().Resumed && p.newest().Revision > 0 { // an earlier process has heard the core
		return p.newest().Setting
	}
	offered := r.Best
	// The hosts that have confirmed an earlier setting may have been set too, so they must be heard again first.
	doubtful := clock.IsSet(r.Time) && !offered.Synchronized && !within(clock.Tolerance, offered, r.Told)
	if doubtful && !within(jitter, offered, p.newest().Setting) {
		offered = r.Wall
	}
	best := p.newest().Then(offered, r.Uptime)
	if within(jitter, best, p.stored()) {
		best.Zero = p.stored().Zero
	}
	return best
}

// noteContradiction updates Told. A contradiction holds while the upstream is not heard, unless the period was redated.
func (p *period) noteContradiction(told clock.Setting, redated bool) {
	if told.Zero != 0 || redated {
		p.Told = told.Zero
	}
	if d := p.newest(); d.Confirmed || within(clock.Tolerance, d.Setting, clock.Setting{Zero: p.Told}) {
		p.Told = 0
	}
}
