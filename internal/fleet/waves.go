package fleet

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/control"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A master compares the version in each edge's report with the roll-outs, and sends orders in waves. So an edge that
// returns, joins or was restored needs no rule of its own. The whole core runs one wave at a time.

const (
	// By default the first wave has one edge, and each further one waveGrowth times those that are done.
	waveGrowth, maxWave = 4, 1000
	// silenceLimit is how long a wave waits for an edge that may have its order: enough to roll back and reconnect.
	silenceLimit = MaxTrial + 2*time.Minute
	// edgeLimit is how long a wave waits for an edge that responds without coming to a result.
	edgeLimit = 10 * time.Minute
	// orderPause separates the orders to one edge.
	orderPause = 2 * time.Second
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
	ignored bool // see entry.unreachable
}

func (t *Table) managed() (edges []managedEdge) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, e := range t.entries {
		if e.figures != nil && e.figures.Remote == Manage {
			edges = append(edges, managedEdge{id, e.figures.Config, e.unreachable})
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
	_, by := m.Rollouts().orderFor(r.Edge, r.Config)
	if at := m.syncedAt.Load(); by != nil || at == nil || time.Since(*at) > syncInterval {
		m.due.Notify()
	}
}

func (m *Manager) run(ctx context.Context) {
	var exchanging sync.WaitGroup
	defer exchanging.Wait()
	exchanging.Go(func() { m.exchange(ctx) })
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

// step finishes the saved wave, or else runs the next one. again means that edges may still be due.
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
	var edges sync.WaitGroup
	for _, id := range w.Edges {
		edges.Go(func() { m.deliver(ctx, id, w.Rollout, resumed) })
	}
	edges.Wait()
	if ctx.Err() != nil {
		return true, true, ctx.Err()
	}
	m.record(func(s *savedRollouts) { s.Wave = nil })
	return true, true, nil
}

// nextWave saves the next wave unless another master has one. Each master shows its claim before it looks at the
// others, so of two that start together at least one waits.
func (m *Manager) nextWave(ctx context.Context) (w *wave, waiting bool, err error) {
	claim := m.chooseWave() != nil
	m.claiming.Store(claim)
	defer m.claiming.Store(false)
	busy, err := m.sync(ctx)
	if w = m.chooseWave(); w == nil || busy || !claim || err != nil {
		return nil, w != nil, err
	}
	return w, false, m.update(func(s *savedRollouts) { s.Wave = w })
}

// chooseWave returns connected edges of the newest roll-out that has any due, or nil.
func (m *Manager) chooseWave() *wave {
	all, newest := m.Rollouts(), new(Rollout)
	due, failed, done := map[*Rollout][]string{}, map[*Rollout][]string{}, map[Version]int{}
	for _, e := range m.table.managed() {
		done[e.has.Version]++
		_, by := all.orderFor(e.id, e.has)
		if by == nil || e.ignored || len(m.table.connections(e.id)) == 0 {
			continue
		}
		due[by] = append(due[by], e.id)
		if e.has.Failed == by.Version {
			failed[by] = append(failed[by], e.id)
		}
		if by.Version.compare(newest.Version) > 0 {
			newest = by
		}
	}
	edges, size := due[newest], max(waveGrowth*done[newest.Version], 1)
	switch {
	case len(edges) == 0:
		return nil
	case len(failed[newest]) > 0: // they were cut off for longer than their wave waited
		edges = failed[newest]
	case newest.Undoes != "":
		size = maxWave
	}
	slices.Sort(edges)
	return &wave{newest.Version, edges[:min(len(edges), cmp.Or(newest.Wave, size), maxWave)]}
}

// deliver takes one edge through a roll-out. ordered means that the edge may have its order already.
func (m *Manager) deliver(ctx context.Context, id string, v Version, ordered bool) {
	var has Config
	m.table.withReported(id, func(e *entry) { has = e.figures.Config })
	poll := ordered
	for began, heard := time.Now(), time.Now(); ctx.Err() == nil && time.Since(heard) < silenceLimit && time.Since(began) < edgeLimit; {
		if m.Rollouts().undoOf(v) != nil {
			return
		}
		outcome, due, err := m.ask(ctx, id, v, has, poll)
		refusal, refused := errors.AsType[*control.Error](err)
		if IsOffline(err) && !ordered || refused && refusal.Status == http.StatusForbidden {
			break
		}
		ordered, poll = true, true
		if err == nil && due {
			heard, has, poll = time.Now(), outcome.Config, outcome.Trial != ""
			m.table.withReported(id, func(e *entry) { e.setConfig(has) })
		}
		switch _, by := m.Rollouts().orderFor(id, has); {
		case !due, by == nil && !poll && has.Failed != v:
			return
		case err == nil && has.Failed == v:
			m.table.o.Access.ForgetDenial(id) // the edge has stopped asking, so nobody should grant it
			m.stop(v, Stop{id, clip(outcome.Cause)})
			return
		}
		wake.Sleep(ctx, orderPause)
	}
	m.table.withReported(id, func(e *entry) { e.unreachable = true })
}

// ask sends an edge its order if that is still due, or with poll asks what has become of it.
func (m *Manager) ask(ctx context.Context, id string, v Version, has Config, poll bool) (o Outcome, due bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*TrialPoll)
	defer cancel()
	switch order, by := m.Rollouts().orderFor(id, has); {
	case poll:
		err = Transport(m.table.Call).Do(ctx, Call{Edge: id, Method: http.MethodGet, Path: OverlayRoute}, nil, &o)
	case order.Rollout == v:
		err = Transport(m.table.Call).Do(ctx, Call{Edge: id, Method: http.MethodPost, Path: OverlayRoute, User: by.User}, order, &o)
	default:
		return o, false, nil
	}
	if err == nil && !o.valid() {
		err = errVersion
	}
	return o, true, err
}

// stop records that a roll-out has failed at an edge.
func (m *Manager) stop(v Version, why Stop) {
	m.table.o.Logger.Error("a roll-out has failed at an edge", "version", v, "edge", why.Edge, "cause", why.Cause)
	defer m.differs.Notify()
	m.record(func(s *savedRollouts) {
		if r := s.Rollouts.Find(string(v)); r != nil && r.Stop == nil {
			stopped := *r
			stopped.Stop = &why
			s.Rollouts = s.Rollouts.Merge(Rollouts{&stopped})
		}
	})
}
