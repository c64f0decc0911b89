package lanes

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/storage/state"
)

const (
	day = 24 * time.Hour
	// The file is written ahead of the traffic, by this part of the budget at a time.
	budgetSteps = 100
)

// A ledger keeps across restarts what a link has used of its daily budgets, and which profile
// an operator chose. The file never says less than was used, so a power cut costs at most a
// step of the budget and gives nothing back. A day lasts 24 hours by clock.Age.Longest. A step of the
// clock can only end one that began in an earlier boot, so it renews the budget at most once.
type ledger struct {
	log   *slog.Logger
	clock *clock.Clock

	saving sync.Mutex // taken before mu
	file   *state.File
	failed time.Time // when a save last did

	mu      sync.Mutex
	watch   *clock.Stopwatch // started on this day
	lead    time.Duration    // the age of the day when watch showed 0
	used    map[string]int64 // by profile
	covered map[string]int64 // what the file says
	choice  choice
}

// A choice of a profile holds while the configuration says what it said then.
type choice struct {
	Chosen  string `json:"chosen,omitempty"`
	Instead string `json:"instead_of,omitempty"`
}

// A page is the content of a ledger's file.
type page struct {
	choice
	Used    map[string]int64 `json:"used"`
	Elapsed int64            `json:"day_seconds"`
	Wall    int64            `json:"saved_at"` // Unix seconds

	// Without these, which earlier releases do not write, Elapsed and Wall tell the age of the day.
	Watch clock.State   `json:"watch,omitzero"`
	Lead  time.Duration `json:"lead,omitempty"`
}

func openLedger(file *state.File, c *clock.Clock, log *slog.Logger) *ledger {
	p, err := state.LoadValue[page](file)
	if err != nil {
		log.Error("cannot read how much of the daily budget is used", "err", err)
	}
	d := &ledger{log: log, clock: c, file: file, choice: p.choice, used: p.Used, covered: maps.Clone(p.Used)}
	if p.Used == nil {
		d.used = map[string]int64{}
		now := c.Read().BestTime().Truncate(time.Second)
		d.beginDayLocked(now.Sub(now.Truncate(day)))
		return d
	}
	if len(p.Watch.Boots) == 0 {
		p.Watch.Boots = []clock.Period{{Setting: clock.Setting{Zero: p.Wall * 1000}}}
		p.Lead = time.Duration(p.Elapsed) * time.Second
	}
	d.watch, d.lead = clock.NewStopwatch(c, p.Watch), p.Lead
	return d
}

func (d *ledger) beginDayLocked(age time.Duration) {
	d.watch = clock.NewStopwatch(d.clock, clock.State{})
	d.lead = age - d.watch.Now()
	clear(d.used)
	clear(d.covered)
}

// turnLocked begins a new day when it is time, and returns how old the day is.
func (d *ledger) turnLocked() time.Duration {
	age := d.lead + d.watch.Since(0).Longest
	if age >= day {
		d.beginDayLocked(age % day)
	}
	return age % day
}

// today returns the bytes that a profile has used, and what is left of the day.
func (d *ledger) today(profile string) (used int64, left time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	left = day - d.turnLocked()
	return d.used[profile], left
}

// add counts bytes; less than 0 gives some back.
func (d *ledger) add(profile string, n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.turnLocked()
	d.used[profile] = max(d.used[profile]+n, 0)
}

// cover makes what has been counted durable. A disk that fails does not stop the link.
func (d *ledger) cover(profile string, budget int64) {
	d.saving.Lock()
	defer d.saving.Unlock()
	if p := d.page(); p.Used[profile] > d.coveredOf(profile) && time.Since(d.failed) > time.Minute {
		p.Used[profile] += budget / budgetSteps
		d.write(p)
	}
}

// settle writes the exact figures and the time of day, if there is a budget in use.
func (d *ledger) settle() {
	d.saving.Lock()
	defer d.saving.Unlock()
	if p := d.page(); len(p.Used) > 0 && d.kept() {
		d.write(p)
	}
}

func (d *ledger) kept() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.covered) > 0
}

func (d *ledger) coveredOf(profile string) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.covered[profile]
}

// choose notes an operator's choice and says whether that is durable.
func (d *ledger) choose(c choice) bool {
	d.saving.Lock()
	defer d.saving.Unlock()
	d.mu.Lock()
	d.choice = c
	d.mu.Unlock()
	return d.write(d.page())
}

func (d *ledger) page() page {
	d.mu.Lock()
	defer d.mu.Unlock()
	age := d.turnLocked()
	return page{d.choice, maps.Clone(d.used), int64(age / time.Second), d.clock.Read().BestTime().Unix(), d.watch.State(), d.lead}
}

// write is called with saving held.
func (d *ledger) write(p page) bool {
	if err := d.file.Save(state.JSON(p)); err != nil {
		d.failed = time.Now()
		d.log.Warn("cannot save the link's profile and its used budget", "err", err)
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if int64(d.turnLocked()/time.Second) >= p.Elapsed && d.lead == p.Lead { // else it is yesterday's page
		d.covered = p.Used
	}
	return true
}
