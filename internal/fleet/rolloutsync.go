package fleet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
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
	// Finishes is always set. Masters and commands of 0.0.2211 take a list without it for that of an older master.
	Finishes bool `json:"finishes,omitempty"`
	// Same means that the master has the sender's roll-outs. Unfinished then has those for which it may still have an edge.
	Same       bool      `json:"same,omitempty"`
	Unfinished []Version `json:"unfinished,omitempty"`
}

// A peerState is what the other masters are doing.
type peerState struct {
	busy       bool // one may be running a wave
	uncertain  bool // one has just gone, or has had other roll-outs
	unfinished []Version
}

// List serves protocol.ListRollouts. Another digest means that the sender may have news, which this master then fetches.
func (m *Manager) List(digest string) RolloutList {
	claiming := m.claiming.Load() // first, because it ends after the wave is saved
	saved := m.saved.Load()
	list := RolloutList{Busy: claiming || saved.Wave != nil, Finishes: true, Same: digest == saved.digest}
	if list.Same {
		list.Unfinished = m.unfinished(m.survey(saved))
		return list
	}
	list.Rollouts = saved.Rollouts
	if digest != "" {
		m.differs.Notify()
	}
	return list
}

// sync merges the roll-outs of the other masters.
func (m *Manager) sync(ctx context.Context) (others peerState, err error) {
	m.syncing.Lock()
	defer m.syncing.Unlock()
	peers, err := m.table.peers(ctx)
	if err != nil {
		return others, err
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
		m.missing[name] = time.Time{}
		others.busy, others.unfinished = others.busy || list.Busy, append(others.unfinished, list.Unfinished...)
		others.uncertain = others.uncertain || failure == nil && !list.Same
		if len(list.Rollouts) > 0 {
			m.merge(list.Rollouts)
		}
	}
	for _, since := range m.missing {
		if time.Since(since) < peerGrace {
			others.busy, others.uncertain = true, true
		}
	}
	m.syncedAt.Store(new(time.Now()))
	return others, nil
}

func (m *Manager) merge(others Rollouts) {
	for _, r := range others {
		if known := m.Rollouts().get(r.Version); r.Stop != nil && (known == nil || known.Stop == nil) {
			m.table.o.Access.ForgetDenial(r.Stop.Edge) // as in fail
		}
	}
	m.record(func(s *savedRollouts) { s.Rollouts = s.Rollouts.Merge(others) })
}

// exchange syncs whenever masters differ, also during a wave.
func (m *Manager) exchange(ctx context.Context) {
	for m.differs.Wait(ctx) {
		_, _ = m.sync(ctx) // the next step repeats it, and logs a failure
		m.due.Notify()
		wake.Sleep(ctx, exchangePause)
	}
}
