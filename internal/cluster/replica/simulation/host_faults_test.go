package simulation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/spool"
)

// operatorLimit is how long an operator waits for a command.
const operatorLimit = 10 * time.Second

func (f *fault) kill() { f.endAfter(f.victim.kill()) }
func (f *fault) stop() { f.endAfter(f.victim.stop()) }

func (f *fault) powerOff(nodes []*node) (restore []func()) {
	f.logf("no power at %v", nodes)
	for _, n := range nodes {
		restore = append(restore, n.cutPower(f.rng.Uint64()))
	}
	return restore
}

func (f *fault) cutPower() { f.endAfter(f.powerOff(f.sim.machineOf(f.victim))...) }

// blackout lets the nodes return one by one.
func (f *fault) blackout() {
	restore := f.powerOff(f.sim.nodes)
	for _, i := range f.rng.Perm(len(restore)) {
		wake.Sleep(f.ctx, upTo(f.rng, f.lasts/3+time.Millisecond))
		restore[i]()
	}
}

// cutPowerInElection kills the master, and cuts another machine's power within the round trips that follow.
func (f *fault) cutPowerInElection() {
	second := f.choose(oneOf(f.rng, aSlave, theLeader))
	restart := f.choose(theMaster).kill()
	wake.Sleep(f.ctx, upTo(f.rng, 15*f.sim.Latency))
	restore := f.powerOff(f.sim.machineOf(second))
	wake.Sleep(f.ctx, upTo(f.rng, time.Second))
	for _, r := range restore {
		r()
	}
	f.endAfter(restart)
}

// trap cuts a replica's power at one of its next changes, counted from the first whose path contains a text.
// Calls take no virtual time, so no other fault can fall between two of them. The result waits for the cut, for
// at most limit, and restores the power.
func (f *fault) trap(n *node, path string, changes int) (await func(limit time.Duration)) {
	var mu sync.Mutex
	var counting bool
	left, seed, sprung := f.rng.IntN(changes), f.rng.Uint64(), make(chan func(), 1)
	remove := n.hookDisk(func(op memfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if counting = counting || strings.Contains(op.Name, path); counting {
			if left--; left == -1 {
				f.logf("no power at %s before %+v", n, op)
				sprung <- n.cutPower(seed)
			}
		}
		return nil
	})
	return func(limit time.Duration) {
		f.waitFor(limit, func() bool { return len(sprung) > 0 })
		remove()
		mu.Lock()
		defer mu.Unlock()
		if left = -1; len(sprung) > 0 {
			(<-sprung)()
		}
	}
}

func (f *fault) cutPowerInWrite() {
	f.trap(f.victim, oneOf(f.rng, "", "replica.json"), 30)(f.lasts)
}

// cutPowerInTruncation isolates the master until it is replaced, and cuts its power while it removes its tail.
func (f *fault) cutPowerInTruncation() {
	master, term := f.choose(theMaster), f.sim.record().Term
	alone, others := []*node{master}, without(f.sim.nodes, master)
	heal := append(f.block(alone, others), f.block(others, alone)...)
	f.waitFor(2*f.sim.Timeout, func() bool { return f.sim.record().Term > term })
	await := f.trap(master, "quarantine", 60)
	for _, h := range heal {
		h()
	}
	await(3 * time.Second)
}

// failDisk fails some or all of a replica's changes. A spool stays broken after a failed flush, so an operator
// restarts that process once the disk works again.
func (f *fault) failDisk() {
	err, failing := syscall.EIO, oneOf(f.rng, []memfs.Kind{memfs.Sync}, []memfs.Kind{memfs.Write}, []memfs.Kind{memfs.Write, memfs.Sync, memfs.Link, memfs.Unlink})
	if f.rng.IntN(4) == 0 {
		err, failing = syscall.ENOSPC, []memfs.Kind{memfs.Write}
	}
	path := oneOf(f.rng, "", "", "commitlog", "replica.json")
	f.logf("%v at %v of %q", err, failing, path)
	f.endAfter(f.victim.hookDisk(func(op memfs.Op) error {
		if slices.Contains(failing, op.Kind) && strings.Contains(op.Name, path) {
			return err
		}
		return nil
	}))
	if sp := f.victim.running().spool; sp != nil && errors.Is(sp.Writable(), spool.ErrBroken) {
		f.logf("restarting the broken store")
		f.victim.stop()()
	}
}

// slowDisk delays each flush of a replica's log, or lets one hang.
func (f *fault) slowDisk() {
	delay := oneOf(f.rng, 100*time.Millisecond, time.Second, f.lasts)
	ctx, end := context.WithCancel(f.ctx)
	f.logf("flushes take %s", delay)
	f.endAfter(end, f.victim.hookDisk(func(op memfs.Op) error {
		if op.Kind == memfs.Sync && strings.Contains(op.Name, "commitlog/") {
			wake.Sleep(ctx, delay)
		}
		return nil
	}))
}

// loseMasterWhileSlaveLags lets the other slaves commit without one, and then takes the master from some of them, or
// from the controllers. One of those that were ahead may fail too.
func (f *fault) loseMasterWhileSlaveLags() {
	s := f.sim
	master, lagging := f.choose(theMaster), f.choose(aSlave)
	heal := f.block([]*node{master}, []*node{lagging})
	wake.Sleep(f.ctx, 300*time.Millisecond+upTo(f.rng, 700*time.Millisecond))
	if f.rng.IntN(2) == 0 {
		heal = append(heal, master.kill())
	} else {
		heal = append(heal, f.block([]*node{master}, s.controllers)...)
	}
	if ahead := without(s.replicas, master, lagging); len(ahead) > 0 {
		wake.Sleep(f.ctx, upTo(f.rng, oneOf(f.rng, time.Millisecond, 20*s.Latency)))
		switch f.rng.IntN(3) {
		case 0:
			heal = append(heal, f.powerOff(ahead[:1])...)
		case 1:
			heal = append(heal, f.block(s.controllers, ahead[:1])...)
		}
	}
	f.endAfter(heal...)
}

func (f *fault) wipe() {
	switch s := f.sim; {
	case !s.Amnesia && slices.Contains(s.replicas, f.victim):
		f.wipeReplica()
	case s.replacing.Swap(true): // one repair of the controllers at a time
	case s.Amnesia:
		defer s.replacing.Store(false)
		f.wipeAllControllers()
	default:
		defer s.replacing.Store(false)
		f.replaceController()
	}
}

// wipeAllControllers makes the controllers start over, without a record of the group.
func (f *fault) wipeAllControllers() {
	s := f.sim
	restore := f.powerOff(s.controllers)
	for _, n := range s.controllers {
		n.wipe()
		<-n.lastProcess().exited
	}
	time.Sleep(time.Millisecond) // lets other faults finish reading the old record
	s.forgetRecord()
	f.endAfter(restore...)
	f.insist("initialize the controllers", s.initialize)
}

// insist repeats an operator's command until it succeeds.
func (f *fault) insist(what string, succeeds func() bool) {
	if !f.waitFor(2*recoveryLimit, succeeds) && f.ctx.Err() == nil {
		f.sim.failf("no progress: cannot %s", what)
	}
}

// wipeReplica replaces a disk if the in-sync set is sure to keep another one. Each set that a master proposes
// includes that master, so it is enough that another replica is the master. A master that may have proposed to
// continue alone keeps its disk until it has been replaced.
func (f *fault) wipeReplica() {
	s := f.sim
	calm := s.started.Load() == 1 && s.healthy()
	defer f.endAfter(f.powerOff([]*node{f.victim})...)
	wiped := func() bool {
		s.wiping.Lock()
		defer s.wiping.Unlock()
		record := s.record()
		master := s.history.masterOf(record.Term)
		if !calm && (master == f.victim || !slices.Contains(s.inSync(record), master)) {
			return false
		}
		f.logf("wiping the disk")
		f.victim.wipe()
		return true
	}
	f.waitFor(2*s.Timeout, wiped)
}

// replaceController wipes a controller, and gives its vote to the empty one.
func (f *fault) replaceController() {
	s := f.sim
	restore := f.powerOff([]*node{f.victim})
	f.victim.wipe()
	f.endAfter(restore...)
	f.insist("replace "+f.victim.name, func() bool {
		if s.Bootstrap {
			return s.allVote()
		}
		leader := s.raftLeader()
		if leader == nil {
			return false
		}
		c := leader.running().controller
		return c != nil && f.command(func(ctx context.Context) error { return c.Replace(ctx, f.victim.name, f.victim.address()) })
	})
}

// promote asks a slave, or the Raft leader, for another master. The request may be declined.
func (f *fault) promote() {
	slave := f.choose(aSlave)
	r, c := slave.running().replica, f.choose(theLeader).running().controller
	switch viaSlave := f.rng.IntN(2) == 0; {
	case viaSlave && r != nil:
		f.logf("at %s", slave)
		f.command(func(ctx context.Context) error { return r.Promote(ctx, false) })
	case c != nil:
		f.command(func(ctx context.Context) error { return c.Elector().Elect(ctx, groupName, oneOf(f.rng, slave.id, -1)) })
	}
}

// command runs an operator's command, and reports whether it succeeded.
func (f *fault) command(run func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(f.ctx, operatorLimit)
	defer cancel()
	err := run(ctx)
	f.logf("the command returned %v", err)
	return err == nil
}
