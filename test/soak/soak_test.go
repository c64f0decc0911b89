//go:build soak

package soak

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness/netns"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

// A soak is the layout under test, and what is known about it.
type soak struct {
	*run
	network   *netns.Network
	core      *site
	edges     []*site
	ledger    ledger.Ledger
	database  *database
	directory *directory
	claims    claims
	settled   time.Time      // the end of the last round's checks
	fetched   ledger.Offsets // of the core; no edge needs a command before them
	peaks     map[string]int // by the name of a resource
	nights    atomic.Int64   // their total length in ns
	// backups is held for reading while the backup of an edge is in use. Two rotations would outdate its key.
	backups sync.RWMutex
}

func (s *soak) sites() []*site { return append([]*site{s.core}, s.edges...) }

func (s *soak) hosts() (all []*host) {
	for _, at := range s.sites() {
		all = append(all, at.hosts...)
	}
	return all
}

// checks must each come true after a round of faults, in this order. Their argument is the time at which the round ended.
var checks = []struct {
	what  string
	check func(*soak, time.Time) error
}{
	{"new messages in both directions", (*soak).flowing},
	{"every message, or the report of a restored edge's gap", (*soak).delivered},
	{"each reading handled by a worker, or as a dead letter if it is poison", (*soak).workedOff},
	{"the core's readings in the database", (*soak).inDatabase},
	{"the edges' gap records in the database", (*soak).gapsInDatabase},
	{"the files in the directory", (*soak).inDirectory},
	{"a status without problems", (*soak).healthy},
	{"true states of commands", (*soak).statesTrue},
	{"resources within their limits", (*soak).bounded},
	{"the consumers", (*soak).caughtUp},
	{"deletions in the right order", (*soak).deletedInOrder},
}

func TestSoak(t *testing.T) {
	possible := chooseBinary(t)
	s := &soak{run: newRun(t), peaks: map[string]int{}, claims: claims{heard: map[claim]time.Time{}}}
	s.layOut()
	s.makeDirectory()
	defer s.finish()
	s.startDatabase()
	s.startCore()
	s.startEdges()
	s.startWorkers()
	s.background.Go(s.watch)
	s.background.Go(s.watchDirectory)
	s.background.Go(s.followCommands)
	for _, at := range s.sites() {
		s.background.Go(at.consumer.run)
	}
	stopTraffic := s.startTraffic()
	defer stopTraffic()
	s.settle()

	plan := s.newPlanner(possible)
	for end := time.Now().Add(*durationFlag); time.Now().Before(end); {
		s.inject(plan.nextRound())
		s.settle()
	}

	stopTraffic()
	s.await("the last messages", func() error { return s.delivered(time.Now().Add(maxDelay)) })
	s.await("the workers' last readings", func() error { return s.workedOff(time.Now().Add(maxDelay)) })
	s.must(s.inDatabase(time.Now()))
	s.await("the last files", func() error { return s.inDirectory(time.Now()) })
	s.await("the last dead letters", s.dropBrokenUploads)
	s.concludeRollouts()
	s.await("a list of edges without problems", s.fleetHealthy)
	for _, f := range flows {
		if s.ledger.Acknowledged()[f.name] == 0 {
			t.Errorf("no message of the flow %q was acknowledged", f.name)
		}
	}
	if s.directory.count(func(f *file) bool { return f.seen }) == 0 {
		t.Error("no file has arrived")
	}
}

// settle waits until the system has recovered by itself.
func (s *soak) settle() {
	position, ended := s.core.consumer.position(), time.Now()
	for _, c := range checks {
		s.await(c.what, func() error { return c.check(s, ended) })
	}
	s.checkLedger()
	for _, at := range s.sites() {
		at.causes.endRound()
		at.carryClockSteps(at.noteTenure().master)
	}
	s.fetched, s.settled = position, time.Now()
	s.logf("settled after %v", time.Since(ended).Round(time.Second))
}

func (s *soak) checkLedger() {
	if s.ledger.Violations() != nil {
		s.fatalf("a guarantee is broken") // finish lists the messages
	}
}

// finish ends the background work and the processes, and reports the outcome.
func (s *soak) finish() {
	s.cancel()
	s.background.Wait()
	if err := s.ledger.Violations(); err != nil {
		s.t.Error(err)
	}
	s.t.Logf("acknowledged messages: %v", s.ledger.Acknowledged())
	s.t.Logf("files: %d have arrived, and %d have had a dead letter",
		s.directory.count(func(f *file) bool { return f.seen }), s.directory.count((*file).hasLetter))
	s.t.Logf("checked states of commands: %v", s.claims.countByState())
	s.t.Logf("most resources of a host: %v", s.peaks)
	if s.t.Failed() {
		for _, h := range s.hosts() {
			h.keepEvidence()
		}
	}
}
