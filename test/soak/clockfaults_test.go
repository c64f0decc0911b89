//go:build soak

package soak

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// clockFaults need a binary from package wallclock.
var clockFaults = []fault{
	{"clock ahead", anySite, 1, stepClock(+1)},
	{"clock back", anySite, 1, stepClock(-1)},
	{"clock of 1970", restartable, 1, bootAt(epoch)},
	{"clock of the shutdown", restartable, 1, bootAt((*host).date)},
	{"clock ahead in an election", core, 1, electBesideWrongClock},
	{"night", core | everywhere, 2, passNight},
	{"night without a link", single | everywhere, 2, passNightWithoutLink},
}

// clockSteps range from one that only exceeds the delays to one that exceeds the stores' max_age.
var clockSteps = []time.Duration{20 * time.Second, 10 * time.Minute, 8 * time.Hour, 5 * 24 * time.Hour}

// stepClock sets the clock of a running host wrong, and then right again. The process may crash in between.
func stepClock(sign time.Duration) func(step) {
	return func(st step) {
		h := st.victim()
		waiver, began := st.waiveDelays(), st.noteTenure()
		if sign > 0 { // the delays from another boot or master follow the wall clock
			st.waiveDelays().Close(began.since)
		}
		h.setClock(sign * pick(st.rng, clockSteps))
		st.sleep(st.hold / 2)
		if st.rng.IntN(3) == 0 && st.kind&restartable != 0 {
			st.note("crashes the process")
			h.kill()
			start(h)
		}
		st.sleep(st.hold / 2)
		h.awaitClockReport()
		h.setClock(0)
		st.judgeDelays(waiver, began.tenure)
	}
}

// epoch is the date at which a host without a battery starts its services.
func epoch(*host) time.Time { return time.Unix(10, 0) }

// bootAt cuts the power of a host, which then runs from a wrong date until its clock is set.
func bootAt(dateAtShutdown func(*host) time.Time) func(step) {
	return func(st step) {
		h := st.victim()
		powerOff(h)
		date, waiver := dateAtShutdown(h), st.waiveDelays()
		st.sleep(st.hold / 2)
		h.setDate(date)
		powerOn(h)
		began := st.awaitTenure()
		st.sleep(st.hold / 2)
		h.awaitClockReport()
		h.setClock(0)
		st.judgeDelays(waiver, began)
	}
}

// electBesideWrongClock kills the master while a slave's clock is ahead. That slave may still win, if only it has the whole log.
func electBesideWrongClock(st step) {
	st.awaitInSync()
	waiver, before := st.waiveDelays(), st.awaitTenure()
	slave := pick(st.rng, without(st.hosts, before.master))
	slave.setClock(8 * time.Hour)
	slave.awaitClockReport()
	before.master.kill()
	st.note("has elected " + st.awaitMaster().name)
	start(before.master)
	slave.setClock(0)
	right := without(without(st.hosts, before.master), slave)[0]
	st.judgeDelays(waiver, tenure{right, right.booted.Load(), before.term + 1})
}

// passNight switches all hosts off, except the steady edge, and advances every clock by some hours. In the morning, the
// edges boot before the core. Their hosts, and one of the core, may have lost the time.
func passNight(st step) {
	length := lengthOfNight(st)
	plant := st.edgeOf(single).hosts[0]
	edges := append([]*host{plant}, st.edgeOf(pair).hosts...)
	waiver := st.waiveDelays() // all delays end in the night, which the ledger's time leaves out

	powerOff(st.hosts...)
	plant.awaitBacklog(time.Second)
	saved := plant.stop()
	powerOff(without(edges, plant)...)
	evening := plant.date()
	st.skip(length)

	forgetful := append(slices.Clone(edges), pick(st.rng, st.hosts))
	for _, h := range forgetful {
		if st.rng.IntN(3) > 0 {
			h.setDate(pick(st.rng, []time.Time{evening, epoch(h)}))
		}
	}
	powerOn(edges...)
	if st.rng.IntN(2) == 0 && saved {
		plant.setClock(0)
		plant.awaitBacklog(length)
	}
	powerOn(st.hosts...)
	st.sleep(st.hold)
	for _, h := range forgetful {
		h.awaitClockReport()
	}
	for _, h := range forgetful {
		h.setClock(0)
	}
	waiver.Close(time.Now())
}

func lengthOfNight(st step) time.Duration {
	return (8*time.Hour + upTo(st.rng, 6*time.Hour)).Truncate(time.Second)
}

func (s *soak) edgeOf(k kind) *site {
	return s.edges[slices.IndexFunc(s.edges, func(at *site) bool { return at.kind == k })]
}

// skip advances the right time and all clocks. A running host sees a step, which it may report until the core confirms it.
func (s *soak) skip(d time.Duration) {
	s.logf("%v pass", d)
	for _, at := range s.sites() {
		at.causes.add(steppedClock | wrongClock)
	}
	s.nights.Add(int64(d))
	for _, h := range append(s.hosts(), s.edgeOf(single).spare) {
		h.clock.Set(s.skipped())
		h.stepped.Store(true)
	}
}

// awaitBacklog waits until the host reports a backlog of an age, or of less than an hour more.
func (h *host) awaitBacklog(age time.Duration) {
	h.await(fmt.Sprintf("a backlog of %v at %s", age, h.name), func() error {
		s, err := h.status()
		for _, u := range s.Upstreams {
			if u.OldestAge >= age && u.OldestAge < age+time.Hour {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the upstreams are %+v", s.Upstreams))
	})
}
