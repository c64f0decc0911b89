package simulation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

var (
	seeds     = flag.Uint64("seeds", 200, "number of seeds to simulate")
	firstSeed = flag.Uint64("first-seed", 1, "the first seed")
	printLog  = flag.Bool("log", false, "print the log of seeds that pass too")
)

const (
	checkInterval = 100 * time.Millisecond
	// recoveryLimit is how long a group without faults may take to have a master and all replicas in sync.
	recoveryLimit = 30 * time.Second
	// maxElectionsPerFault tells a loop of elections from those that a fault needs.
	maxElectionsPerFault = 5
)

// A simulation is the run of one seed.
type simulation struct {
	layout
	site                         *memnet.Site
	nodes, replicas, controllers []*node
	history                      *history
	retention                    retention
	log                          *slog.Logger
	background                   sync.WaitGroup
	// recovery is the time from the end of the last fault until the group was healthy.
	recovery time.Duration

	// serial numbers the messages and the versions of the state file.
	serial, acknowledged, failedCalls atomic.Int64
	// idle stops the clients' writes.
	idle atomic.Bool
	// started and finished count faults. Of those in between, waiting have not done anything yet.
	started, finished, waiting atomic.Int64
	// exclusive postpones further faults.
	exclusive atomic.Bool
	// stranded is true once a master has had too few slaves for seconds, and may therefore be replaced.
	stranded       bool
	suspendedSince time.Time
	// replacing is true while a wiped controller has not been replaced.
	replacing atomic.Bool
	// wiping is held between the decision to wipe a replica and its execution.
	wiping sync.Mutex

	mu      sync.Mutex
	newest  election.GroupStatus
	failure string // the first one
	text    strings.Builder
	logged  chan struct{} // closed and replaced by each line of the log
}

func TestSimulation(t *testing.T) {
	fixture.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var sum summary
	var taken atomic.Uint64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) { // unlike t.Parallel, this lets -failfast skip the remaining seeds
		workers.Go(func() {
			for i := taken.Add(1); i <= *seeds; i = taken.Add(1) {
				seed := *firstSeed + i - 1
				t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { sum.add(simulate(t, seed)) }) })
			}
		})
	}
	workers.Wait()
	t.Logf("%d seeds, %d faults, %d elections, %d acknowledged messages; the slowest recovery took %s",
		sum.seeds, sum.faults, sum.elections, sum.messages, sum.recovery)
}

// A summary shows how much the seeds have exercised.
type summary struct {
	mu                                 sync.Mutex
	seeds, faults, elections, messages int64
	recovery                           time.Duration
}

func (sum *summary) add(s *simulation) {
	sum.mu.Lock()
	defer sum.mu.Unlock()
	sum.seeds++
	sum.faults += s.started.Load()
	sum.elections += s.record().Term
	sum.messages += s.acknowledged.Load()
	sum.recovery = max(sum.recovery, s.recovery)
}

func simulate(t *testing.T, seed uint64) *simulation {
	rng := rand.New(rand.NewPCG(seed, 0))
	s := &simulation{layout: newLayout(rng), logged: make(chan struct{})}
	s.Bootstrap = seed%2 == 0
	s.site, s.history, s.log = memnet.NewSite(s.Latency), newHistory(s.failf), s.newLogger()
	s.addNodes()
	schedule := newSchedule(rng, s.layout)
	s.addRetention(seed, schedule)

	ctx, cancel := context.WithCancel(context.Background())
	for _, n := range s.nodes {
		s.background.Go(func() { n.supervise(ctx) })
	}
	_ = s.found() && s.endure(ctx, schedule) && s.converge()
	if s.failed() {
		s.logStatus()
	}
	s.mu.Lock()
	report := fmt.Sprintf("%+v\n%s\n%s", s.layout, schedule, s.text.String())
	if s.failure != "" {
		t.Errorf("seed %d violates an invariant: %s\n%s", seed, s.failure, report)
	} else if *printLog {
		t.Log(report)
	}
	s.mu.Unlock()

	for _, n := range s.nodes {
		n.kill()
	}
	cancel()
	s.background.Wait()
	return s
}

// found starts the cluster. It needs exactly one election.
func (s *simulation) found() bool {
	return s.await("the controllers are initialized", s.initialize) && s.await("the group has started", s.healthy) && s.expectTerm(1)
}

// endure applies the faults. If they spare the master, it must stay the master.
func (s *simulation) endure(ctx context.Context, faults schedule) bool {
	for _, f := range faults {
		s.background.Go(func() { s.inject(ctx, f) })
	}
	for s.finished.Load() < int64(len(faults)) && s.pass(checkInterval) {
		continue
	}
	if failed := s.failedCalls.Load(); s.Scope == onlyControllers && failed > 0 {
		s.failf("%d sends or saves have failed, although only controllers had faults", failed)
	}
	if term := s.record().Term; term > maxElectionsPerFault*int64(len(faults)) {
		s.failf("too many elections: %d for %d faults", term, len(faults))
	}
	s.log.Info("the faults have ended")
	defer func(start time.Time) { s.recovery = time.Since(start) }(time.Now())
	return s.await("the group has recovered", s.healthy) && (s.Scope == anyNode || s.stranded || s.expectTerm(1))
}

// converge checks that the group comes to rest, accepts messages, and has equal replicas.
func (s *simulation) converge() bool {
	// A fault can cause an election until the silence that it caused has timed out.
	if !s.pass(max(s.Timeout, s.MaxLag, 3*time.Second)) || !s.await("the group has recovered", s.healthy) {
		return false
	}
	term, acknowledged := s.record().Term, s.acknowledged.Load()
	if !s.await("a message is acknowledged", func() bool { return s.acknowledged.Load() > acknowledged }) {
		return false
	}
	s.idle.Store(true)
	return s.await("all replicas are equal", s.equal) && s.pass(s.Timeout+time.Second) && s.expectTerm(term)
}

// equal reports whether all replicas have served every committed message, and have the same log and state file.
func (s *simulation) equal() bool {
	all, _ := s.history.total()
	if !s.healthy() {
		return false
	}
	readTo, first := s.history.positions(), s.replicas[0]
	for _, n := range s.replicas {
		st := n.running().replica.Status()
		if readTo[n] != all.messages || st.Committed != st.End || st.End != first.running().replica.Status().End ||
			n.stateVersion() != first.stateVersion() {
			return false
		}
	}
	return true
}

func (s *simulation) expectTerm(want int64) bool {
	if got := s.record().Term; got != want {
		s.failf("an election without a fault of the master: the term is %d, want %d", got, want)
	}
	return !s.failed()
}

// await lets time pass until a condition holds. It returns false if the seed has failed.
func (s *simulation) await(what string, holds func() bool) bool {
	synctest.Wait()
	for deadline := time.Now().Add(recoveryLimit); !holds() && s.pass(checkInterval); {
		if time.Now().After(deadline) {
			s.failf("no progress: waited %s until %s", recoveryLimit, what)
		}
	}
	return !s.failed()
}

// pass lets time pass, and checks the in-sync set at intervals. It returns false if the seed has failed.
func (s *simulation) pass(d time.Duration) bool {
	for ; d > 0 && !s.failed(); d -= checkInterval {
		synctest.Sleep(checkInterval)
		s.checkInSyncSet()
		s.watchMaster()
	}
	return !s.failed()
}

// checkInSyncSet checks that a quorum of the members has all committed messages on its disks, and each member the
// committed state, whether they run or not. A member whose disk was replaced may have been one of the quorum.
func (s *simulation) checkInSyncSet() {
	all, last := s.history.total()
	record := s.record()
	var lacking []*node
	for _, n := range s.inSync(record) {
		if all.messages > 0 && !n.hasFlushed(last) && !s.retention.mayDelete(all.messages) {
			lacking = append(lacking, n)
		}
		if version := n.stateVersion(); version < all.version {
			s.failf("the in-sync set is wrong: %s has version %d of the state file, but %d was saved", n, version, all.version)
		}
	}
	size := len(slices.DeleteFunc(slices.Clone(record.Replicas), func(r election.ReplicaStatus) bool { return !r.InSync }))
	if len(lacking) > size-cmp.Or(record.Quorum, size) {
		s.failf("the in-sync set is wrong: %v of %d lack the committed message %s; the quorum is %d", lacking, size, last, record.Quorum)
	}
}

func (s *simulation) watchMaster() {
	if s.Scope != onlySlaves || s.history.lastMaster() == nil {
		return
	}
	if r := s.history.lastMaster().running().replica; r == nil || r.Status().InSyncReplicas >= s.MinInSync {
		s.suspendedSince = time.Now()
	}
	s.stranded = s.stranded || time.Since(s.suspendedSince) >= 2*time.Second
}

func (s *simulation) failf(format string, args ...any) {
	failure := fmt.Sprintf(format, args...)
	s.log.Error("VIOLATION: " + failure)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == "" {
		s.failure = failure
	}
}

func (s *simulation) failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure != ""
}

// newLogger returns a logger for all nodes, whose times count from the start of the seed.
func (s *simulation) newLogger() *slog.Logger {
	start := time.Now()
	return slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
			return slog.Duration("t", a.Value.Time().Sub(start).Round(time.Millisecond))
		}
		return a
	}}))
}

// Write adds to the log.
func (s *simulation) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.logged)
	s.logged = make(chan struct{})
	return s.text.Write(p)
}

// nextLine returns a channel that is closed when any node logs.
func (s *simulation) nextLine() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logged
}

func (s *simulation) logStatus() {
	for _, n := range s.nodes {
		switch p := n.running(); {
		case p.replica != nil:
			s.log.Info(fmt.Sprintf("%+v", p.replica.Status()), "node", n, "meta", n.meta())
		case p.controller != nil:
			s.log.Info(fmt.Sprintf("%+v", p.controller.Status()), "node", n)
		default:
			s.log.Info("down", "node", n)
		}
	}
}
