package fleet

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A master compares the version in each edge's report with the roll-outs, and sends orders in waves. The whole core
// runs one wave at a time.

const (
	// By default the first wave has one edge, and each further one waveGrowth times those that are done.
	waveGrowth, maxWave = 4, 1000
	// returnGrace is how long the edges have to come back to a master that has started, before it finishes a roll-out.
	returnGrace = 2 * time.Minute
	// syncInterval is the age of the last sync from which a report causes another.
	syncInterval = time.Minute
)

// A wave is the edges that get a roll-out together.
type wave struct {
	Rollout Version  `json:"rollout"`
	Edges   []string `json:"edges"`
}

// A managedEdge is an edge whose last report allows overlays.
type managedEdge struct {
	id      string
	has     Config
	ordered lastOrder
	ignored bool // see entry.unreachable and Figures.TooOld
}

func (t *Table) managed() (edges []managedEdge) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, e := range t.entries {
		if e.figures != nil && e.figures.Remote == Manage {
			edges = append(edges, managedEdge{id, e.figures.Config, e.ordered, e.unreachable || e.figures.TooOld})
		}
	}
	return edges
}

// withReported calls f with the entry of an edge, if that has reported.
func (t *Table) withReported(id string, f func(*entry)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[id]; e != nil && e.figures != nil {
		f(e)
	}
}

// reported wakes run if a report gives it work. An idle core therefore needs no timer.
func (m *Manager) reported(r *Report) {
	if r.Remote != Manage {
		return
	}
	all := m.Rollouts()
	_, by := all.orderFor(r.Edge, r.Config)
	has := all.get(r.Config.Version)
	if at := m.syncedAt.Load(); by != nil || has != nil && has.running() || at == nil || time.Since(*at) > syncInterval {
		m.due.Notify()
	}
}

func (m *Manager) run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { m.exchange(ctx) })
	background.Go(func() { m.watchFailures(ctx) })
	if m.saved.Load().Wave != nil {
		m.due.Notify()
	}
	// The jitter separates masters that want to start a wave at the same time.
	pauses := wake.Backoff{Min: time.Second, Max: time.Minute}
	for m.due.Wait(ctx) {
		ran, again, err := m.step(ctx)
		if again || err != nil {
			m.due.Notify()
		}
		if err != nil && ctx.Err() == nil {
			m.table.o.Logger.Warn("roll-outs wait", "err", err)
			wake.Sleep(ctx, pauses.Next())
			continue
		}
		pauses.Reset()
		if !ran {
			wake.Sleep(ctx, pauses.Delay(0))
		}
	}
}

// step finishes the saved wave, or else runs the next one. again means that there may be more to do.
func (m *Manager) step(ctx context.Context) (ran, again bool, err error) {
	w := m.saved.Load().Wave
	resumed := w != nil
	if resumed {
		_, err = m.sync(ctx) // the roll-out may have ended while this group was away
	} else {
		w, again, err = m.nextWave(ctx)
	}
	if w == nil || err != nil {
		return false, again, err
	}
	m.fetchTopics(ctx)
	var edges sync.WaitGroup
	for _, id := range w.Edges {
		edges.Go(func() { m.deliver(ctx, id, w.Rollout, resumed) })
	}
	edges.Wait()
	if ctx.Err() != nil {
		return true, true, ctx.Err()
	}
	m.record(func(s *savedRollouts) { s.Wave = nil })
	m.table.saver.Changed() // or a crash would list the edges with their former versions until they return
	return true, true, nil
}

// nextWave saves the next wave unless another master has one. Each master shows its claim before it looks at the
// others, so of two that start together at least one waits.
func (m *Manager) nextWave(ctx context.Context) (w *wave, waiting bool, err error) {
	claim := len(m.survey(m.saved.Load()).due) > 0
	m.claiming.Store(claim)
	defer m.claiming.Store(false)
	others, err := m.sync(ctx)
	if err != nil {
		return nil, true, err
	}
	s := m.survey(m.saved.Load())
	if s.failed > 0 {
		m.failing.Notify()
	}
	waiting = m.finish(s, others)
	w = s.chooseWave()
	if w == nil || others.busy || !claim {
		return nil, waiting || w != nil, nil
	}
	return w, false, m.update(func(s *savedRollouts) { s.Wave = w })
}

// A survey says how the edges of one master stand with the roll-outs.
type survey struct {
	*savedRollouts
	due    map[Version][]managedEdge // the connected edges that need an order
	has    map[Version]int           // the number of edges with each version
	passed map[Version]bool          // the running roll-outs that an edge has and keeps
	failed int                       // the connected edges that wait for a change of their circumstances
}

func (m *Manager) survey(saved *savedRollouts) survey {
	s := survey{savedRollouts: saved, due: map[Version][]managedEdge{}, has: map[Version]int{}, passed: map[Version]bool{}}
	for _, e := range m.table.managed() {
		s.has[e.has.Version]++
		switch order, by := s.Rollouts.orderFor(e.id, e.has); {
		case by == nil:
			if r := s.Rollouts.get(e.has.Version); r != nil && r.stopsAt(e.id) {
				s.passed[r.Version] = true
			}
		case e.ignored || len(m.table.connections(e.id)) == 0:
		case m.failsAgain(e, order):
			s.failed++
		default:
			s.due[by.Version] = append(s.due[by.Version], e)
		}
	}
	return s
}

// chooseWave returns edges of the newest roll-out that has any due, or nil.
func (s survey) chooseWave() *wave {
	newest := s.Rollouts.first(func(r *Rollout) bool { return len(s.due[r.Version]) > 0 })
	if newest == nil {
		return nil
	}
	var edges, failed []string
	for _, e := range s.due[newest.Version] {
		edges = append(edges, e.id)
		if e.has.Failed == newest.Version && newest.stopsAt(e.id) {
			failed = append(failed, e.id)
		}
	}
	size := max(waveGrowth*s.has[newest.Version], 1)
	switch {
	case len(failed) > 0: // they were cut off for longer than their wave waited
		edges = failed
	case newest.Undoes != "":
		size = maxWave
	}
	slices.Sort(edges)
	return &wave{newest.Version, edges[:min(len(edges), cmp.Or(newest.Wave, size), maxWave)]}
}

// unfinished returns the running roll-outs for which this master has an edge, or may soon have one.
func (m *Manager) unfinished(s survey) (versions []Version) {
	returning := time.Since(m.table.opened) < returnGrace
	for _, r := range s.Rollouts {
		inWave := s.Wave != nil && s.Wave.Rollout == r.Version
		if r.running() && (inWave || len(s.due[r.Version]) > 0 || returning && m.loaded.get(r.Version) != nil) {
			versions = append(versions, r.Version)
		}
	}
	return versions
}

// finish marks each roll-out that has passed at an edge, and for which no master has another. It reports whether one that
// has passed is left.
func (m *Manager) finish(s survey, others peerState) (waiting bool) {
	unfinished := append(m.unfinished(s), others.unfinished...)
	for v := range s.passed {
		if others.uncertain || slices.Contains(unfinished, v) {
			waiting = true
			continue
		}
		m.amend(v, func(r *Rollout) { r.Finished = r.Stop == nil })
	}
	return waiting
}

// amend records a change of one roll-out, and has the other masters fetch it.
func (m *Manager) amend(v Version, change func(*Rollout)) {
	defer m.differs.Notify()
	m.record(func(s *savedRollouts) {
		if r := s.Rollouts.get(v); r != nil {
			changed := *r
			change(&changed)
			s.Rollouts = s.Rollouts.Merge(Rollouts{&changed})
		}
	})
}
