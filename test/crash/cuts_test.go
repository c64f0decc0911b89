//go:build system

package crash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

const (
	// cutsPerStore bounds what is read back after each cut.
	cutsPerStore = 10
	cutAcks      = 150          // most acknowledgements before a cut
	asyncAcks    = 10 * cutAcks // the same where flushes are rare
	cutCalls     = 60           // most calls to the disk from there to the cut
)

func TestBrokerKeepsItsPromisesWhenPowerIsCut(t *testing.T) {
	for flush, cuts := range map[string]int{"sync": 30, "async": 20} {
		t.Run("flush "+flush, func(t *testing.T) {
			t.Parallel()
			cutBroker(t, flush, limitUnderRace(cuts))
		})
	}
}

func TestSidecarKeepsItsPromisesWhenPowerIsCut(t *testing.T) {
	t.Parallel()
	cutSidecar(t, limitUnderRace(20))
}

// limitUnderRace returns cuts, or with the slow race detector just enough for one cut of each kind.
func limitUnderRace(cuts int) int {
	if harness.Race {
		return 3
	}
	return cuts
}

// eachStore spreads cuts over stores.
func eachStore(t *testing.T, cuts int, run func(t *testing.T, cuts int, sum *tally)) {
	sum := &tally{}
	for n := 1; cuts > 0 && !t.Failed(); n++ {
		t.Run(fmt.Sprintf("store %d", n), func(t *testing.T) { run(t, min(cuts, cutsPerStore), sum) })
		cuts -= cutsPerStore
	}
	sum.report(t)
}

// cutUnderLoad cuts the power of a disk some calls after some acknowledgements.
func cutUnderLoad(t *testing.T, d *disk, l *history.Ledger, c *harness.Child, rocketmq, door string, most int) {
	t.Helper()
	load := (&history.Load{Ledger: l, Gone: d.FS.Dead()}).Start(rocketmq, door)
	load.Await(l.More(1 + l.Rand.IntN(most)))
	cutNow(d, c, load)
}

// cutAfterFlush does so some time after a flush, and returns the ends of the
// queues that this had made durable.
func cutAfterFlush(t *testing.T, d *disk, l *history.Ledger, c *harness.Child, rocketmq string) (durable map[int32]int64) {
	t.Helper()
	load := history.StartLoad(l, rocketmq, "", nil)
	load.Await(l.More(1 + l.Rand.IntN(cutAcks)))
	load.End()
	durable = l.Ends()
	d.AwaitSynced()
	cutUnderLoad(t, d, l, c, rocketmq, "", asyncAcks)
	return durable
}

func cutNow(d *disk, c *harness.Child, load *history.Load) {
	load.Await(d.FS.Arm(load.Ledger.Rand.IntN(cutCalls)))
	c.Kill()
	load.End()
	d.Restore()
}

// cutWhileStarting cuts the power at some moment of a recovery.
func cutWhileStarting(t *testing.T, d *disk, rng *rand.Rand, name, config, addr string) {
	t.Helper()
	dead := d.FS.Arm(1 + rng.IntN(cutCalls))
	c := harness.Launch(t, name, config)
	// Recovery may need fewer calls than that; then the cut comes as soon as the server is ready.
	if err := harness.Eventually(func(ctx context.Context) error {
		select {
		case <-dead:
			return nil
		default:
			return harness.BrokerAnswers(addr)(ctx)
		}
	}); err != nil {
		t.Fatalf("%s does not start: %v", name, err)
	}
	d.FS.Cut()
	c.Kill()
	d.Restore()
}

func cutBroker(t *testing.T, flush string, cuts int) {
	most := map[string]int{"sync": cutAcks, "async": asyncAcks}[flush]
	eachStore(t, cuts, func(t *testing.T, cuts int, sum *tally) {
		d, l := newDisk(t), newLedger(t)
		s := newServerIn(t, d.dir, flush, "1MiB")
		s.Start()
		for cut := range cuts {
			name := fmt.Sprintf("cut %d", cut+1)
			before := l.Size()
			var durable map[int32]int64
			if flush == "async" && cut%3 == 2 {
				durable = cutAfterFlush(t, d, l, s.Child, s.Broker)
			} else {
				cutUnderLoad(t, d, l, s.Child, s.Broker, "", most)
			}
			sum.acked += l.Size() - before
			if cut%5 == 1 {
				cutWhileStarting(t, d, l.Rand, "broker", s.Config, s.Broker)
			}
			sum.started(s.Start())
			if flush == "sync" {
				durable = l.Ends()
			}
			stored := history.ReadAll(t, name, s.Broker, durable)
			for queue, end := range durable {
				if have := int64(len(stored[queue])); have < end {
					t.Errorf("%s: queue %d ends at %d, it was flushed up to %d", name, queue, have, end)
				}
			}
			if flush == "async" {
				sum.lost += l.Forget(stored)
			}
			if l.Check(t, name, stored); t.Failed() {
				return
			}
		}
		s.Child.Stop()
	})
}

func cutSidecar(t *testing.T, cuts int) {
	eachStore(t, cuts, func(t *testing.T, cuts int, sum *tally) {
		s, l := newServer(t, "async"), newLedger(t)
		s.Start()
		d := newDisk(t)
		e := newEdgeIn(t, d.dir, s.Namesrv, "sync", "1GiB")
		e.Start()
		var local history.Contents
		for cut := range cuts {
			name := fmt.Sprintf("cut %d", cut+1)
			before := l.Size()
			cutUnderLoad(t, d, l, e.Child, e.RocketMQ, e.HTTP, cutAcks)
			sum.acked += l.Size() - before
			if cut%5 == 1 {
				cutWhileStarting(t, d, l.Rand, "sidecar", e.Config, e.RocketMQ)
			}
			sum.started(e.Start())
			local = history.ReadAll(t, name, e.RocketMQ, l.Ends())
			if l.Check(t, name, local); t.Failed() {
				return
			}
		}
		e.Drained()
		history.CheckForwarded(t, "upstream", local.Places(), true, history.ReadAll(t, "upstream", s.Broker, nil))
		e.Child.Stop()
		s.Child.Stop()
	})
}
