//go:build soak

package soak

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"time"
)

const (
	faultsPerRound = 8
	maxPause       = 4 * time.Second // before a fault
	maxHold        = 10 * time.Second
)

// A step is one fault at one site.
type step struct {
	*site
	fault       fault
	pause, hold time.Duration
	rng         *rand.Rand // for the fault's own choices
}

// A round has the steps of each site. Sites take their steps at the same time, and do not wait for recovery between them.
type round struct {
	first *step // a fault of all sites, or nil
	steps map[*site][]step
}

// A planner deals steps from a shuffled deck, so that a run has every fault at every site before it repeats the deck.
// Its rounds depend only on the seed.
type planner struct {
	rng       *rand.Rand
	all, deck []step
}

func (s *soak) newPlanner(possible []fault) *planner {
	selected, err := regexp.Compile(*faultsFlag)
	s.must(err)
	p := &planner{rng: s.random("schedule")}
	for _, f := range possible {
		for _, at := range s.sites() {
			if at.kind&f.at != 0 && selected.MatchString(f.name) {
				p.all = append(p.all, slices.Repeat([]step{{site: at, fault: f}}, f.weight)...)
			}
		}
	}
	if len(p.all) == 0 {
		s.fatalf("no fault matches %q", selected)
	}
	return p
}

func (p *planner) nextRound() round {
	r := round{steps: map[*site][]step{}}
	for range faultsPerRound {
		if len(p.deck) == 0 {
			p.deck = slices.Clone(p.all)
		}
		i := p.rng.IntN(len(p.deck))
		st := p.deck[i]
		p.deck = slices.Delete(p.deck, i, i+1)
		st.pause, st.hold = upTo(p.rng, maxPause), upTo(p.rng, maxHold)
		st.rng = rand.New(rand.NewPCG(p.rng.Uint64(), 0))
		if st.fault.at&everywhere != 0 {
			r.first = &st
			break // it takes as long as several others
		}
		r.steps[st.site] = append(r.steps[st.site], st)
	}
	return r
}

// inject returns when all faults of a round have ended.
func (s *soak) inject(r round) {
	if r.first != nil {
		r.first.take()
	}
	var sites sync.WaitGroup
	for _, steps := range r.steps {
		sites.Go(func() {
			for _, st := range steps {
				st.take()
			}
		})
	}
	sites.Wait()
}

func (st step) take() {
	st.sleep(st.pause)
	st.note("begins")
	st.fault.inject(st)
	st.note("has ended")
}

func (st step) note(text string) { st.logf("%-6s %s: %s", st.name, st.fault.name, text) }

// victim chooses a host of the site: the master in two of three cases.
func (st step) victim() *host {
	if st.kind&replicated == 0 {
		return st.hosts[0]
	}
	master := st.awaitMaster()
	if st.rng.IntN(3) > 0 {
		st.note("hits the master " + master.name)
		return master
	}
	h := pick(st.rng, without(st.hosts, master))
	st.note("hits " + h.name)
	return h
}

func without(hosts []*host, excluded *host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h == excluded })
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func upTo(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(limit.Milliseconds())) * time.Millisecond
}
