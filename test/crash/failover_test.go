//go:build system

package crash

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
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
	if testing.Short() {
		t.Skip("starts and kills processes")
	}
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
	ledger      *ledger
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
func (s *site) startLoad() *load {
	s.t.Helper()
	w := (&load{t: s.t, ledger: s.ledger, mayFail: true}).start(s.front.master.RocketMQ, s.front.master.HTTP)
	s.t.Cleanup(w.end)
	s.awaitAcks(w)
	return w
}

func (s *site) awaitAcks(w *load) {
	s.t.Helper()
	w.await(s.ledger.more(1 + s.ledger.rng.IntN(failoverAcks)))
}

// serve sends some messages, and waits until a sidecar has forwarded its backlog.
func (s *site) serve() {
	s.t.Helper()
	s.startLoad().end()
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
		w.end()
		r.fault.repair(s.core, s.serve)
	case r.coreDown:
		s.core.crashBoth()
		s.awaitAcks(w)
		s.awaitAcks(w)
		r.fault.strike(s.front, w)
		w.end()
		r.fault.repair(s.front, func() { s.startLoad().end() })
		s.front.awaitInSync()
		if s.front.master.Edge().Backlog() == 0 {
			s.t.Fatalf("%s: the backlog is gone, although the core is down", name)
		}
		s.core.restartBoth()
	default:
		r.fault.strike(s.front, w)
		w.end()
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

func (s *site) startConsumers(p *pair) (consumers []*consumer) {
	if p == nil {
		return nil
	}
	for _, h := range p.hosts() {
		consumers = append(consumers, startConsumer(s.t, h, p.verified))
	}
	return consumers
}

func (s *site) verify(name string, frontConsumers, coreConsumers []*consumer) {
	if s.core != nil {
		s.front.master.Edge().Drained() // also the messages whose sends were rejected after they were stored
	}
	s.readBack(name, s.front, frontConsumers, s.ledger.ends())
	s.ledger.check(s.t, name, s.front.verified)
	if s.core == nil {
		return
	}
	forwarded := s.front.verified.places()
	s.awaitStored(s.core, len(forwarded))
	s.readBack(name+": core", s.core, coreConsumers, map[int32]int64{})
	checkForwarded(s.t, name+": core", forwarded, true, s.core.verified)
	s.front.master.Command("reconcile")
}

// readBack stops the consumers, reads all messages of the pair's master, at least up to ends, and compares them.
func (s *site) readBack(name string, p *pair, consumers []*consumer, ends map[int32]int64) {
	for _, c := range consumers {
		c.stop()
		for queue, records := range c.seen {
			ends[queue] = max(ends[queue], int64(len(records)))
		}
	}
	p.verified = readAll(s.t, name, p.master.RocketMQ, ends)
	for _, c := range consumers {
		s.t.Logf("%s: the consumer of %s has seen %d messages", name, c.host.Name, c.check(s.t, name, p.verified))
	}
}

// awaitStored waits until n messages can be read, because that is possible only shortly after their
// acknowledgement. If some stay missing, the comparison that follows reports them.
func (s *site) awaitStored(p *pair, n int) {
	_ = harness.Eventually(func(context.Context) error {
		if len(readAll(s.t, "core", p.master.RocketMQ, nil).places()) < n {
			return errShort
		}
		return nil
	})
}
