package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A kind is a kind of fault. apply returns once the fault is over.
type kind struct {
	name   string
	weight int
	// local faults touch only their victim and its links.
	local bool
	apply func(*fault)
}

var kinds = []kind{
	{"isolate", 3, true, (*fault).isolate},
	{"cut some links", 4, true, (*fault).cutLinks},
	{"lose responses", 2, true, (*fault).loseResponses},
	{"reset connections", 1, true, (*fault).resetConnections},
	{"delay", 3, true, (*fault).delay},
	{"pause", 2, true, (*fault).pause},
	{"kill", 3, true, (*fault).kill},
	{"cut power", 2, true, (*fault).cutPower},
	{"stop", 2, true, (*fault).stop},
	{"wipe", 3, true, (*fault).wipe},
	{"fail disk", 2, true, (*fault).failDisk},
	{"slow disk", 2, true, (*fault).slowDisk},
	{"restore an old backup", 2, false, (*fault).restoreOldBackup},
	{"restore a recent backup", 2, false, (*fault).restoreRecentBackup},
	{"lose the master while a slave lags", 3, false, (*fault).loseMasterWhileSlaveLags},
	{"damage a record", 1, false, (*fault).damageRecord},
	{"delete a segment", 1, false, (*fault).deleteSegment},
	{"cut power in a write", 1, true, (*fault).cutPowerInWrite},
	{"split the network", 2, false, (*fault).split},
	{"cut all power", 1, false, (*fault).blackout},
	{"cut power in an election", 2, false, (*fault).cutPowerInElection},
	{"cut power in a truncation", 1, false, (*fault).cutPowerInTruncation},
	{"promote", 3, false, (*fault).promote},
}

// A target selects the victim when the fault begins.
type target string

const (
	theMaster   target = "the master"
	aSlave      target = "a slave"
	theLeader   target = "the Raft leader"
	aController target = "a controller"
)

var targets = map[scope][]target{
	anyNode:         {theMaster, theMaster, theMaster, aSlave, aSlave, theLeader, aController},
	onlySlaves:      {aSlave},
	onlyControllers: {theLeader, aController},
}

// A fault is one entry of a schedule.
type fault struct {
	kind
	target       target
	start, lasts time.Duration
	// lines postpones the start until the nodes have logged that many lines. They log when something changes,
	// so the fault then falls into the middle of an election, a join or a change of the in-sync set.
	lines int
	rng   *rand.Rand

	// These fields are set when it begins.
	sim    *simulation
	ctx    context.Context
	victim *node
}

type schedule []*fault

// newSchedule returns faults that often overlap. Their times cluster around those of a round trip, of a
// heartbeat and of a timeout.
func newSchedule(rng *rand.Rand, l layout) (faults schedule) {
	var weighted []kind
	for _, k := range kinds {
		if k.local || l.Scope == anyNode {
			weighted = append(weighted, slices.Repeat([]kind{k}, k.weight)...)
		}
	}
	var start time.Duration
	for range 5 + rng.IntN(4) {
		start += upTo(rng, oneOf(rng, 20*l.Latency, time.Second, 4*time.Second, 6*time.Second))
		faults = append(faults, &fault{
			kind: oneOf(rng, weighted...), target: oneOf(rng, targets[l.Scope]...), start: start,
			lasts: oneOf(rng, upTo(rng, 100*l.Latency), upTo(rng, l.Timeout), l.Timeout+upTo(rng, time.Second), l.Timeout+upTo(rng, 6*time.Second)),
			lines: oneOf(rng, 0, 1+rng.IntN(20)),
			rng:   rand.New(rand.NewPCG(rng.Uint64(), 0)),
		})
	}
	return faults
}

// upTo returns whole milliseconds, so that faults can coincide with deliveries.
func upTo(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit))).Truncate(time.Millisecond)
}

func (faults schedule) String() string {
	var text strings.Builder
	for i, f := range faults {
		fmt.Fprintf(&text, "fault %d, after %s and %d lines, for %s: %s (%s)\n", i+1, f.start, f.lines, f.lasts, f.name, f.target)
	}
	return text.String()
}

func (s *simulation) inject(ctx context.Context, f *fault) {
	defer s.finished.Add(1)
	wake.Sleep(ctx, f.start)
	limit := time.After(s.Timeout)
	for left := f.lines; left > 0; left-- {
		select {
		case <-s.nextLine():
		case <-limit:
			left = 0
		}
	}
	for s.exclusive.Load() && wake.Sleep(ctx, checkInterval) {
		continue
	}
	s.started.Add(1)
	if ctx.Err() != nil {
		return
	}
	f.sim, f.ctx = s, ctx
	f.victim = f.choose(f.target)
	f.logf("begins")
	f.apply(f)
	f.logf("ends")
}

func (f *fault) choose(t target) *node {
	master, leader := f.sim.history.lastMaster(), f.sim.raftLeader()
	switch {
	case t == theMaster:
		return master
	case t == aSlave:
		return oneOf(f.rng, without(f.sim.replicas, master)...)
	case t == theLeader && leader != nil:
		return leader
	}
	return oneOf(f.rng, f.sim.controllers...)
}

func without(nodes []*node, except ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return slices.Contains(except, n) })
}

func (f *fault) logf(format string, args ...any) {
	f.sim.log.Info("FAULT "+f.name+": "+fmt.Sprintf(format, args...), "victim", f.victim.name)
}

// endAfter lets the fault last, and then undoes its parts.
func (f *fault) endAfter(undo ...func()) {
	wake.Sleep(f.ctx, f.lasts)
	for _, u := range undo {
		u()
	}
}

// waitFor waits until a condition holds, and returns false if it does not within the limit.
func (f *fault) waitFor(limit time.Duration, holds func() bool) bool {
	for deadline := time.Now().Add(limit); !holds(); {
		if time.Now().After(deadline) || !wake.Sleep(f.ctx, checkInterval) {
			return false
		}
	}
	return true
}
