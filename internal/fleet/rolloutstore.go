package fleet

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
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
)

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
	s.digest, s.bytes = s.Rollouts.measure()
	return s
}

// measure returns a digest of the list, and the size of its JSON.
func (all Rollouts) measure() (digest string, bytes int) {
	text, _ := json.Marshal(all) // strings, numbers and current times cannot fail
	return fmt.Sprintf("%.12x", sha256.Sum256(text)), len(text)
}

// A Manager keeps a master's copy of the roll-outs, and takes them to its edges. It is safe for concurrent use.
type Manager struct {
	table    *Table
	loaded   Rollouts // at the start
	saved    atomic.Pointer[savedRollouts]
	claiming atomic.Bool               // see nextWave
	syncedAt atomic.Pointer[time.Time] // nil before the first sync
	due      wake.Signal               // an edge may need an order
	differs  wake.Signal               // another master may have other roll-outs
	failing  wake.Signal               // an edge waits for a change of its circumstances
	topics   atomic.Pointer[[]string]  // sorted; see fetchTopics

	saving longlock.Mutex
	file   *state.File

	syncing longlock.Mutex
	missing map[string]time.Time // since when each known master has not responded; zero if it does
}

func openManager(t *Table) *Manager {
	m := &Manager{table: t, due: wake.NewSignal(), differs: wake.NewSignal(), failing: wake.NewSignal(), missing: map[string]time.Time{}}
	m.file = state.NewFile(t.o.FS, t.o.Path+rolloutsSuffix, t.o.Logger)
	saved, err := state.LoadValue[savedRollouts](m.file)
	if err != nil {
		t.o.Logger.Error("cannot read the roll-outs; edges keep the configuration that they have", "err", err)
	}
	m.loaded = saved.Rollouts
	m.topics.Store(new([]string))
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
	r.Time, r.Stop, r.Finished = time.Now().UTC(), nil, false
	edges, fits := m.table.managed(), true
	err := m.update(func(s *savedRollouts) {
		r.Version = nextVersion(s.Rollouts, &r, edges)
		s.Rollouts, fits = s.Rollouts.with(&r, edges)
	})
	if !fits {
		return nil, fmt.Errorf("the roll-outs in force have reached their limit of %d MiB; take back those for retired edges with 'sluice edge rollback'", maxRolloutBytes>>20)
	}
	if err != nil {
		return nil, err
	}
	_, _ = m.sync(ctx) // has the others fetch it now; after a failure they do so before their next wave
	m.due.Notify()
	return &r, nil
}

// with returns the list with a new roll-out, and without what is of no more use. If that does not fit, it returns the
// list unchanged. A roll-out that goes back always fits, because it makes room.
func (all Rollouts) with(r *Rollout, edges []managedEdge) (next Rollouts, fits bool) {
	inUse := map[Version]bool{}
	for _, e := range edges {
		inUse[e.has.Version], inUse[e.has.Previous] = true, true
	}
	delete(inUse, "")
	for _, kept := range []int{keptFiles, 1} {
		next = all.pruned(kept, inUse).Merge(Rollouts{r})
		_, bytes := next.measure()
		if bytes <= maxRolloutBytes || r.Undoes != "" {
			return next, true
		}
	}
	return all, false
}

// nextVersion is also above the decisions that the edges of r have followed, which a restored core may not know.
func nextVersion(all Rollouts, r *Rollout, edges []managedEdge) Version {
	var known int
	if len(all) > 0 {
		known = all[0].Version.number()
	}
	last := known
	for _, e := range edges {
		followed := max(e.has.Version.number(), e.has.Previous.number(), e.has.Decision.Rollout.number())
		if followed > last && r.Matches(e.id) {
			last = min(followed, known+maxLead)
		}
	}
	var tag [2]byte
	_, _ = rand.Read(tag[:]) // it never fails
	return Version(fmt.Sprintf("%d-%x", last+1, tag))
}

// Check returns an error if a roll-out exceeds a limit. The edges check its file.
func (r *Rollout) Check() error {
	switch {
	case r.Undoes == "" && len(r.Edges) == 0 || len(r.Edges) > maxPatterns:
		return fmt.Errorf("a roll-out needs 1 to %d ids or patterns of edges", maxPatterns)
	case r.Undoes == "" && !slices.ContainsFunc(r.Edges, func(pattern string) bool { return !isExclusion(pattern) }):
		return fmt.Errorf("the list of edges only excludes; for all other edges, write '*,%s'", r.Edges[0])
	case r.Undoes == "" && (r.Text == "" || len(r.Text) > MaxOverlay):
		return fmt.Errorf("the file must have 1 to %d bytes", MaxOverlay)
	case r.Wave < 0:
		return errors.New("a wave must have at least one edge")
	}
	for _, pattern := range r.Edges {
		if _, err := path.Match(pattern, ""); err != nil || strings.TrimPrefix(pattern, enroll.Except) == "" || len(pattern) > 128 {
			return fmt.Errorf("%.128q is not an id or a pattern of edges", pattern)
		}
	}
	return nil
}
