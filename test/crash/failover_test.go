//go:build system

package crash

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

const failoverAcks = 300 // most acknowledgements in one phase of a round

// A failoverRound is one fault of one pair.
type failoverRound struct {
	fault pairFault
	// These are for sidecar pairs: the fault hits the core instead, or the core is down while it hits the edge.
	atCore, coreDown bool
}

func (r failoverRound) String() string {
	switch {
	case r.atCore:
		return "core: " + r.fault.name
	case r.coreDown:
		return r.fault.name + ", with the core down"
	}
	return r.fault.name
}

func TestBrokerPairLosesNothing(t *testing.T) {
	runShortFailovers(t, false,
		[]failoverRound{{fault: masterLosesDisk}, {fault: plannedSwitch}, {fault: masterIsReplaced}, {fault: slaveResyncs}},
		[]failoverRound{{fault: onlySlaveReturns}, {fault: masterIsReplaced}, {fault: masterCrashes}, {fault: masterFollowsSlave}})
}

func TestSidecarPairForwardsExactlyOnce(t *testing.T) {
	runShortFailovers(t, true,
		[]failoverRound{{fault: masterLosesDisk, coreDown: true}, {fault: masterLosesDisk, atCore: true}, {fault: plannedSwitch}},
		[]failoverRound{{fault: onlySlaveReturns}, {fault: masterIsReplaced, atCore: true}, {fault: slaveCrashes}})
}

func runShortFailovers(t *testing.T, sidecar bool, kills, powerCuts []failoverRound) {
	t.Parallel()
	if harness.Race {
		kills, powerCuts = kills[:2], powerCuts[:1]
	}
	t.Run("kills", func(t *testing.T) { runFailovers(t, sidecar, false, kills) })
	t.Run("power cuts", func(t *testing.T) { runFailovers(t, sidecar, true, powerCuts) })
}

// A site is a pair that receives the load. If that is a sidecar pair, it forwards to a broker pair, the core.
type site struct {
	t           *testing.T
	ledger      *history.Ledger
	front, core *pair // core is nil if front is a broker pair
}

func runFailovers(t *testing.T, sidecar, powerCuts bool, rounds []failoverRound) {
	if powerCuts {
		harness.NeedRoot(t)
	}
	namesrv := harness.StartNamesrv(t)
	s := &site{t: t, ledger: newLedger(t), front: startPair(t, harness.NewBrokerPair, namesrv, powerCuts)}
	if sidecar {
		s.core, s.front = s.front, startPair(t, harness.NewSidecarPair, namesrv, powerCuts)
	}
	for i, r := range rounds {
		name, began := fmt.Sprintf("round %d (%v)", i+1, r), time.Now()
		t.Logf("%s begins", name)
		if s.run(name, r); t.Failed() {
			return
		}
		t.Logf("%s took %v", name, time.Since(began).Round(time.Millisecond))
	}
	s.front.stop()
	if sidecar {
		s.core.stop()
	}
}

// startLoad starts producers and waits for some acknowledgements. They never retry, so every duplicate is
// the server's. A rejected send promises nothing, and is therefore always acceptable.
func (s *site) startLoad() *history.Load {
	s.t.Helper()
	w := (&history.Load{Ledger: s.ledger, MayFail: true}).Start(s.front.master.RocketMQ, s.front.master.HTTP)
	s.t.Cleanup(w.End)
	s.awaitAcks(w)
	return w
}

func (s *site) awaitAcks(w *history.Load) {
	s.t.Helper()
	w.Await(s.ledger.More(1 + s.ledger.Rand.IntN(failoverAcks)))
}

// serve sends some messages, and waits until a sidecar has forwarded its backlog.
func (s *site) serve() {
	s.t.Helper()
	s.startLoad().End()
	if s.core != nil {
		s.front.master.Edge().Drained()
	}
}

func (s *site) run(name string, r failoverRound) {
	frontConsumers, coreConsumers := s.startConsumers(s.front), s.startConsumers(s.core)
	switch w := s.startLoad(); {
	case r.atCore:
		r.fault.strike(s.core, w)
		s.awaitAcks(w) // the edge builds a backlog
		w.End()
		r.fault.repair(s.core, s.serve)
	case r.coreDown:
		s.core.crashBoth()
		s.awaitAcks(w)
		s.awaitAcks(w)
		r.fault.strike(s.front, w)
		w.End()
		r.fault.repair(s.front, func() { s.startLoad().End() })
		s.front.awaitInSync()
		if s.front.master.Edge().Backlog() == 0 {
			s.t.Fatalf("%s: the backlog is gone, although the core is down", name)
		}
		s.core.restartBoth()
	default:
		r.fault.strike(s.front, w)
		w.End()
		r.fault.repair(s.front, s.serve)
	}
	s.awaitInSync()
	s.serve()
	s.awaitInSync()
	s.verify(name, frontConsumers, coreConsumers)
}

func (s *site) awaitInSync() {
	s.t.Helper()
	s.front.awaitInSync()
	if s.core != nil {
		s.core.awaitInSync()
	}
}

func (s *site) startConsumers(p *pair) (consumers []*history.Consumer) {
	if p == nil {
		return nil
	}
	for _, h := range p.hosts() {
		consumers = append(consumers, history.StartConsumer(s.t, nil, h.Name, h.RocketMQ, 5*time.Millisecond, p.verified))
	}
	return consumers
}

func (s *site) verify(name string, frontConsumers, coreConsumers []*history.Consumer) {
	if s.core != nil {
		s.front.master.Edge().Drained() // also the messages whose sends were rejected after they were stored
	}
	s.readBack(name, s.front, frontConsumers, s.ledger.Ends())
	s.ledger.Check(s.t, name, s.front.verified)
	if s.core == nil {
		return
	}
	forwarded := s.front.verified.Places()
	s.readBack(name+": core", s.core, coreConsumers, map[int32]int64{})
	history.CheckForwarded(s.t, name+": core", forwarded, true, s.core.verified)
	s.front.master.Command("reconcile")
}

// readBack stops the consumers, reads all messages of the pair's master, at least up to ends, and compares them.
func (s *site) readBack(name string, p *pair, consumers []*history.Consumer, ends map[int32]int64) {
	for _, c := range consumers {
		c.Stop(ends)
	}
	p.verified = history.ReadAll(s.t, name, p.master.RocketMQ, ends)
	for _, c := range consumers {
		s.t.Logf("%s: a consumer has seen %d messages", name, c.Check(s.t, name, p.verified))
	}
}
