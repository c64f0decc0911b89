package fleet

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// rolloutsSuffix extends the name of the list's file. Slaves of earlier releases accept no other new file.
	rolloutsSuffix = ".rollouts.json"
	// maxRolloutBytes keeps the JSON of all roll-outs within one frame.
	maxRolloutBytes = 8 << 20
	maxPatterns     = 1000
	// maxLead is how far the version that an edge reports can raise the next number.
	maxLead = 1000
	// peerGrace is how long a master that has gone holds up the waves of the others. Its successor may have a wave to finish.
	peerGrace = time.Minute
	// exchangePause keeps masters that cannot agree from spinning.
	exchangePause = 100 * time.Millisecond

	// FieldDigest in protocol.ListRollouts identifies the roll-outs that the sender has.
	FieldDigest = "digest"
)

// A RolloutList is the response to protocol.ListRollouts.
type RolloutList struct {
	Rollouts Rollouts `json:"rollouts,omitempty"` // none if the sender has the same
	Busy     bool     `json:"busy,omitempty"`     // the master runs a wave, or is about to
}

// savedRollouts is the content of the state file, which is replaced as a whole. A roll-out and a wave are saved before
// an edge hears of them. So after a power cut or a fail-over, the master asks the edges of the last wave again, and
// finds a stop that was not saved.
type savedRollouts struct {
	Rollouts Rollouts `json:"rollouts"`
	Wave     *wave    `json:"wave,omitempty"`

	digest string // of Rollouts
	bytes  int    // of their JSON
}

func (s *savedRollouts) seal() *savedRollouts {
	text, _ := json.Marshal(s.Rollouts) // strings, numbers and current times cannot fail
	s.digest, s.bytes = fmt.Sprintf("%.12x", sha256.Sum256(text)), len(text)
	return s
}

// A Manager keeps a master's copy of the roll-outs, and takes them to its edges. It is safe for concurrent use.
type Manager struct {
	table    *Table
	saved    atomic.Pointer[savedRollouts]
	claiming atomic.Bool               // see nextWave
	syncedAt atomic.Pointer[time.Time] // nil before the first sync
	due      wake.Signal               // an edge may need an order
	differs  wake.Signal               // another master may have other roll-outs

	saving longlock.Mutex
	file   *state.File

	syncing longlock.Mutex
	missing map[string]time.Time // since when each known master has not responded; zero if it does
}

func openManager(t *Table) *Manager {
	m := &Manager{table: t, due: wake.NewSignal(), differs: wake.NewSignal(), missing: map[string]time.Time{}}
	m.file = state.NewFile(t.o.FS, t.o.Path+rolloutsSuffix, t.o.Logger)
	saved, err := state.LoadValue[savedRollouts](m.file)
	if err != nil {
		t.o.Logger.Error("cannot read the roll-outs; edges keep the configuration that they have", "err", err)
	}
	m.saved.Store(saved.seal())
	return m
}

// Rollouts returns the roll-outs. It never waits.
func (m *Manager) Rollouts() Rollouts { return m.saved.Load().Rollouts }

// update saves a change, and then puts it into force.
func (m *Manager) update(change func(*savedRollouts)) error { return m.change(change, false) }

// record puts a fact into force even if it cannot be saved, so that one full disk holds up no other master.
// After a restart, this one learns it again from its saved wave or from the others.
func (m *Manager) record(change func(*savedRollouts)) {
	if err := m.change(change, true); err != nil {
		m.table.o.Logger.Warn("the progress of a roll-out is kept only in memory", "err", err)
	}
}

func (m *Manager) change(change func(*savedRollouts), evenUnsaved bool) error {
	m.saving.Lock()
	defer m.saving.Unlock()
	old := m.saved.Load()
	next := new(*old)
	change(next)
	if next.seal().digest == old.digest && next.Wave == old.Wave {
		return nil
	}
	err := m.file.Save(state.JSON(next))
	if err == nil || evenUnsaved {
		m.saved.Store(next)
	}
	if err != nil {
		return fmt.Errorf("cannot save the roll-outs: %w", err)
	}
	return nil
}

func (m *Manager) merge(others Rollouts) {
	for _, r := range others {
		if known := m.Rollouts().Find(string(r.Version)); r.Stop != nil && (known == nil || known.Stop == nil) {
			m.table.o.Access.ForgetDenial(r.Stop.Edge) // as in deliver
		}
	}
	m.record(func(s *savedRollouts) { s.Rollouts = s.Rollouts.Merge(others) })
}

// List serves protocol.ListRollouts. Another digest means that the sender may have news, which this master then fetches.
func (m *Manager) List(digest string) RolloutList {
	claiming := m.claiming.Load() // first, because it ends after the wave is saved
	saved := m.saved.Load()
	list := RolloutList{Busy: claiming || saved.Wave != nil}
	if digest != saved.digest {
		list.Rollouts = saved.Rollouts
		if digest != "" {
			m.differs.Notify()
		}
	}
	return list
}

// sync merges the roll-outs of the other masters. It reports whether one of them may be running a wave.
func (m *Manager) sync(ctx context.Context) (busy bool, err error) {
	m.syncing.Lock()
	defer m.syncing.Unlock()
	peers, err := m.table.peers(ctx)
	if err != nil {
		return false, err
	}
	for name, since := range m.missing {
		m.missing[name] = cmp.Or(since, time.Now())
	}
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		list, failure := peers[name].Rollouts(limited, m.saved.Load().digest)
		cancel()
		if failure != nil && !errors.Is(failure, ErrUnsupported) {
			m.missing[name] = cmp.Or(m.missing[name], time.Now())
			continue
		}
		m.missing[name], busy = time.Time{}, busy || list.Busy
		if len(list.Rollouts) > 0 {
			m.merge(list.Rollouts)
		}
	}
	for _, since := range m.missing {
		busy = busy || time.Since(since) < peerGrace
	}
	m.syncedAt.Store(new(time.Now()))
	return busy, nil
}

// exchange syncs whenever masters differ, also during a wave.
func (m *Manager) exchange(ctx context.Context) {
	for m.differs.Wait(ctx) {
		_, _ = m.sync(ctx) // the next step repeats it, and logs a failure
		m.due.Notify()
		wake.Sleep(ctx, exchangePause)
	}
}

// Start serves protocol.StartRollout. It sets the version and the time, and the edges of a roll-out that goes back.
func (m *Manager) Start(ctx context.Context, r Rollout) (*Rollout, error) {
	if _, err := m.sync(ctx); err != nil {
		return nil, err
	}
	if undone := m.Rollouts().Find(string(r.Undoes)); undone != nil && undone.Undoes == "" {
		r.Undoes, r.Edges, r.Text = undone.Version, undone.Edges, ""
	} else if r.Undoes != "" {
		return nil, protocol.Errorf(protocol.InvalidParameter, "no roll-out of a file has the version %.20q", r.Undoes)
	}
	if err := r.Check(); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if r.Undoes == "" && m.saved.Load().bytes > maxRolloutBytes {
		return nil, fmt.Errorf("the roll-outs have reached their limit of %d MiB", maxRolloutBytes>>20)
	}
	edges := m.table.managed()
	err := m.update(func(s *savedRollouts) {
		r.Version, r.Time, r.Stop = nextVersion(s.Rollouts, edges), time.Now().UTC(), nil
		s.Rollouts = s.Rollouts.Merge(Rollouts{&r})
	})
	if err != nil {
		return nil, err
	}
	Audit(m.table.o.Logger).Info("roll-out started", "version", r.Version, "user", r.User, "edges", r.Edges, "undoes", r.Undoes, "allow_drop", r.AllowDrop)
	_, _ = m.sync(ctx) // has the others fetch it now; after a failure they do so before their next wave
	m.due.Notify()
	return &r, nil
}

// nextVersion is also above the versions of edges, which a restored core may not know.
func nextVersion(all Rollouts, edges []managedEdge) Version {
	var known int
	if len(all) > 0 {
		known = all[0].Version.number()
	}
	last := known
	for _, e := range edges {
		last = max(last, min(e.has.Version.number(), known+maxLead))
	}
	var tag [2]byte
	_, _ = rand.Read(tag[:]) // it never fails
	return Version(fmt.Sprintf("%d-%x", last+1, tag))
}

// Check returns an error if a roll-out exceeds a limit. The edges check its file.
func (r *Rollout) Check() error {
	switch {
	case len(r.Edges) == 0 || len(r.Edges) > maxPatterns:
		return fmt.Errorf("a roll-out needs 1 to %d ids or patterns of edges", maxPatterns)
	case r.Undoes == "" && (r.Text == "" || len(r.Text) > MaxOverlay):
		return fmt.Errorf("the file must have 1 to %d bytes", MaxOverlay)
	case r.Wave < 0:
		return errors.New("a wave must have at least one edge")
	}
	for _, pattern := range r.Edges {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" || len(pattern) > 128 {
			return fmt.Errorf("%.128q is not an id or a pattern of edges", pattern)
		}
	}
	return nil
}
