package simulation

import (
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/memfs"
)

// backUp returns an image of the victim's disk and the end of its log, or nil if this seed or victim has no restores.
func (f *fault) backUp() (image *memfs.Disk, end int64) {
	r := f.victim.running().replica
	if r == nil || f.sim.Amnesia {
		return nil, 0
	}
	image = f.victim.currentDisk().Clone()
	return image, r.Status().End
}

// awaitCalm waits until the group is healthy, no other fault is at work, and a condition holds.
func (f *fault) awaitCalm(limit time.Duration, holds func() bool) bool {
	s := f.sim
	return f.waitFor(limit, func() bool { return s.started.Load()-s.finished.Load()-s.waiting.Load() == 0 && s.healthy() && holds() })
}

// restore replaces the victim's disk while some nodes have no power, and returns what switches them on.
func (f *fault) restore(image *memfs.Disk, off []*node) (switchOn []func()) {
	switchOn = f.powerOff(off)
	wake.Sleep(f.ctx, oneOf(f.rng, 0, f.sim.Timeout+time.Second, f.sim.Timeout+time.Second)) // the controllers may notice the outage first
	f.logf("restoring the backup")
	f.victim.locked(func() { f.victim.disk, f.victim.restored = image, true })
	return switchOn
}

// restoreOldBackup restores a backup that the controllers can recognize as old. The victim returns first, and any
// fault may follow.
func (f *fault) restoreOldBackup() {
	s := f.sim
	image, end := f.backUp()
	outdated := func() bool {
		return slices.ContainsFunc(s.record().Replicas, func(r election.ReplicaStatus) bool { return r.ID == f.victim.id && r.Saved.Committed > end })
	}
	s.waiting.Add(1)
	ready := image != nil && f.awaitCalm(20*time.Second, func() bool { return outdated() && s.exclusive.CompareAndSwap(false, true) })
	s.waiting.Add(-1)
	if !ready {
		return
	}
	switchOn := f.restore(image, append([]*node{f.victim}, without(oneOf(f.rng, s.replicas, nil), f.victim)...))
	s.exclusive.Store(false)
	switchOn[0]()
	wake.Sleep(f.ctx, s.Timeout) // in which an election waits for the others
	f.endAfter(switchOn[1:]...)
}

// restoreRecentBackup goes back by seconds, which the controllers may not notice. It is the only fault until the
// group has recovered.
func (f *fault) restoreRecentBackup() {
	s := f.sim
	s.waiting.Add(1)
	ready := f.awaitCalm(10*time.Second, func() bool { return s.exclusive.CompareAndSwap(false, true) })
	s.waiting.Add(-1)
	if !ready {
		return
	}
	defer s.exclusive.Store(false)
	image, _ := f.backUp()
	if image == nil || !wake.Sleep(f.ctx, 1500*time.Millisecond) || !s.healthy() {
		return
	}
	for _, switchOn := range f.restore(image, append([]*node{f.victim}, without(oneOf(f.rng, s.nodes, s.replicas, nil), f.victim)...)) {
		switchOn()
		wake.Sleep(f.ctx, upTo(f.rng, s.Timeout/time.Duration(2*len(s.nodes))))
	}
	f.insist("recover from a restore", s.healthy)
}

// isRestored reports whether a replica has a restored disk, and has not been in sync since.
func (n *node) isRestored() (restored bool) {
	n.locked(func() { restored = n.restored })
	if !restored {
		return false
	}
	if r := n.running().replica; r != nil && r.Status().InSync {
		n.locked(func() { n.restored = false })
		return false
	}
	return true
}
