//go:build soak

package soak

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

// The problems that report a wrong clock.
const (
	clockWrongCode   = "clock-wrong"
	clocksDifferCode = "clocks-differ"
	timestampsCode   = "timestamps-wrong" // stays until it is dismissed
)

// skipped returns how far the nights have put the right time ahead of the machine's. The ledger has the machine's time.
func (s *soak) skipped() time.Duration { return time.Duration(s.nights.Load()) }

// clockError returns how far the host's clock is ahead of the right time.
func (h *host) clockError() time.Duration { return h.clock.Ahead() - h.site.skipped() }

// setClock steps the host's clock to some time ahead of the right one.
func (h *host) setClock(ahead time.Duration) {
	h.site.causes.add(steppedClock)
	if ahead.Abs() >= clock.Tolerance/2 { // a slow response adds to the difference
		h.site.expectClockAlarms()
	}
	h.logf("the clock of %s is off by %v", h.name, ahead.Truncate(time.Second))
	h.clock.Set(h.site.skipped() + ahead)
	h.stepped.Store(true)
}

// carryClockSteps takes the steps of a pair's slave into the next round. Only a master dates its earlier messages
// again, so a slave reports their wrong times at its next election.
func (at *site) carryClockSteps(master *host) {
	master.stepped.Store(false)
	if at.kind == pair && slices.ContainsFunc(at.stores, func(h *host) bool { return h.stepped.Load() }) {
		at.causes.add(steppedSlave)
	}
}

// setDate steps the host's clock to a date.
func (h *host) setDate(date time.Time) { h.setClock(time.Until(date) - h.site.skipped()) }

// date returns what the host's clock shows.
func (h *host) date() time.Time { return time.Now().Round(0).Add(h.clock.Ahead()) }

// expectClockAlarms allows reports of a wrong clock. An edge cannot tell whether that is its own or the core's.
func (at *site) expectClockAlarms() {
	at.causes.add(wrongClock)
	if at.kind == core {
		for _, edge := range at.edges {
			edge.causes.add(wrongClock)
		}
	}
}

// awaitClockReport waits for the problem of a host that has a store and a clearly wrong clock.
func (h *host) awaitClockReport() {
	if h.clockError().Abs() < 2*clock.Tolerance || !slices.Contains(h.site.stores, h) {
		return
	}
	h.await("a report of the clock of "+h.name, func() error {
		s, err := h.status()
		if slices.ContainsFunc(s.Health, func(p health.Problem) bool { return p.Code == clockWrongCode || p.Code == clocksDifferCode }) {
			return nil
		}
		master, _ := h.site.master()
		if master != nil && master != h && (master.clockError()-h.clockError()).Abs() < clock.Tolerance {
			return nil // a slave hears no upstream, so the master reports for both
		}
		return errors.Join(err, fmt.Errorf("it is off by %v, and the problems are %v", h.clockError(), s.Health))
	})
}

// A tenure is a time in which one monotonic clock measures the delays of a site.
type tenure struct {
	master       *host
	booted, term int64
}

// A seenTenure has begun before a time.
type seenTenure struct {
	tenure
	since time.Time
}

// noteTenure returns the present tenure, with the time at which it was first noted.
func (at *site) noteTenure() seenTenure {
	seen := seenTenure{at.awaitTenure(), time.Now()}
	if last := at.lastTenure.Load(); last != nil && last.tenure == seen.tenure {
		return *last
	}
	at.lastTenure.Store(&seen)
	return seen
}

func (at *site) tenure() (tenure, error) {
	master, err := at.master()
	if err != nil {
		return tenure{}, err
	}
	s, err := master.status()
	return tenure{master, master.booted.Load(), s.replica().Term}, err
}

func (at *site) awaitTenure() (t tenure) {
	at.await("a master", func() (err error) {
		t, err = at.tenure()
		return err
	})
	return t
}

// waiveDelays must precede a wrong clock, because a slow machine can cause a fail-over at any moment.
func (at *site) waiveDelays() *ledger.Waiver {
	return at.ledger.Waive(at.name, at.kind == core, time.Now())
}

// judgeDelays closes a waiver, and withdraws it if a tenure outlasts the delays that it covers.
func (st step) judgeDelays(w *ledger.Waiver, began tenure) {
	w.Close(time.Now())
	st.background.Go(func() {
		st.sleep(maxDelay)
		if st.awaitTenure() == began {
			st.note("must have shortened no delay")
			w.Withdraw()
		}
	})
}

// storedAt returns the machine's time at which the site has stored a message that was just read, or a later time.
func (at *site) storedAt(storeTimestamp int64) time.Time {
	now, stored := time.Now(), time.UnixMilli(storeTimestamp).Add(-at.skipped())
	if at.causes.inRound()&steppedClock != 0 || stored.After(now) {
		return now
	}
	return stored
}

// caughtUp reads the messages of a round while storedAt still knows that round's faults.
func (s *soak) caughtUp(time.Time) (all error) {
	for _, at := range s.sites() {
		all = errors.Join(all, at.consumer.catchUp())
	}
	return all
}
