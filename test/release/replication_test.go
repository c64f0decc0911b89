//go:build release

package release

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/test/harness/history"
)

// TestBrokerPairUpgrade upgrades a manual pair under traffic, as the guide describes.
func TestBrokerPairUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(secondRelease), func(t *testing.T, released *version, how shutdown) {
		pair := newBrokerPair(t)
		startAll(released, pair)
		master, _ := awaitInSync(t, pair)
		traffic := startTraffic(t, pair)
		traffic.awaitMore()
		connect(t, master.rocketmq, admin).commitOffset("early", history.Topic, 1)
		pair[1].awaitSavedOffset("broker", "early")
		if released != newest {
			upgradeReplicas(how, pair...)
		}
		upgradePair(t, released, pair, how, traffic)
		traffic.verify(pair...)
		connect(t, master.rocketmq, admin).expectOffset("early", history.Topic, 1)
		stopAndVerify(t, pair)
	})
}

// TestSidecarPairUpgrade is TestBrokerPairUpgrade for sidecars. Their core must get each message once.
func TestSidecarPairUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(secondRelease), func(t *testing.T, released *version, how shutdown) {
		c := newCore(t, "")
		c.editConfig("segment: 256KiB}\n  max_message: 8KiB", "segment: 1MiB}\n  max_message: 256KiB")
		c.start(released)
		connect(t, c.broker, admin).createTopics(history.Queues, history.Topic)
		c.awaitRoutes(history.Topic)
		pair := newSidecarPair(t, c.namesrv)
		startAll(released, pair)
		awaitInSync(t, pair)
		traffic := startTraffic(t, pair)
		traffic.awaitMore()
		if released != newest {
			how.stop(c.Child)
			upgradeReplicas(how, pair...)
			c.start(current)
		}
		upgradePair(t, released, pair, how, traffic)

		stored := traffic.verify(pair[0]) // a sidecar's slave serves no reads
		ends := map[int32]int64{}
		for queue, records := range stored {
			ends[queue] = int64(len(records))
		}
		history.CheckForwarded(t, "the core", stored.Places(), true, history.ReadAll(t, "the core", c.broker, ends))
		stopAndVerify(t, pair)
	})
}

// upgradePair restarts the slave, promotes it, restarts the other replica, and promotes that again. Replicas of an older
// release than the newest have restarted together, and are only promoted.
func upgradePair(t *testing.T, released *version, pair []*member, how shutdown, traffic *traffic) {
	for _, m := range []*member{pair[1], pair[0]} {
		if released == newest {
			upgradeReplicas(how, m)
		}
		awaitInSync(t, pair)
		traffic.awaitMore()
		current.run(t, "replica", "promote", "--data", m.data)
		if master, _ := awaitInSync(t, pair); master != m {
			t.Fatalf("%s is the master after the promotion of %s", master.name, m.name)
		}
		traffic.awaitMore()
	}
}

// TestAutomaticGroupUpgrade upgrades three hosts, each with a broker and a controller, under
// traffic. The master is the second, so that replicas and voters of both versions hold an election.
// Hosts of an older release than the newest restart together.
func TestAutomaticGroupUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(secondRelease), func(t *testing.T, released *version, how shutdown) {
		group := newControllers(t, 3, "")
		for i, m := range group {
			m.addElectedBroker(i+1, 2, group)
		}
		startAll(released, group)
		initControllers(t, group)
		master, slaves := awaitInSync(t, group)
		traffic := startTraffic(t, group)
		traffic.awaitMore()
		steps := [][]*member{{slaves[0]}, {master}, {slaves[1]}}
		if released != newest {
			steps = [][]*member{group}
		}
		for _, hosts := range steps {
			upgradeReplicas(how, hosts...)
			awaitInSync(t, group)
			awaitVoters(t, group)
			traffic.awaitMore()
		}
		traffic.verify(group...)
		stopAndVerify(t, group)
	})
}

// upgradeReplicas stops replicas, and then starts them with the current binary. One that discarded its store would copy its
// master's and lose nothing, so each must keep the id of its copy.
func upgradeReplicas(how shutdown, replicas ...*member) {
	for _, m := range replicas {
		how.stop(m.Child)
	}
	for _, m := range replicas {
		before := m.copyID()
		m.start(current)
		m.t.Cleanup(func() {
			if after := m.copyID(); before == "" || after != before {
				m.t.Errorf("the copy of %s has the id %q, and had %q before the upgrade", m.name, after, before)
			}
		})
	}
}

func (m *member) copyID() string {
	m.t.Helper()
	return decode[struct{ Store string }](m.t, readFile(m.t, m.data, m.store, "replica.json")).Store
}

func stopAndVerify(t *testing.T, replicas []*member) {
	t.Helper()
	for _, m := range slices.Backward(replicas) {
		m.Stop()
		current.run(t, "spool", "verify", filepath.Join(m.data, m.store))
	}
}

// traffic sends to all replicas of a group, whatever their roles, and records the acknowledgements.
type traffic struct {
	t      *testing.T
	ledger *history.Ledger
	loads  []*history.Load
}

func startTraffic(t *testing.T, replicas []*member) *traffic {
	master, _ := awaitInSync(t, replicas)
	connect(t, master.rocketmq, admin).createTopics(history.Queues, history.Topic)
	tr := &traffic{t: t, ledger: history.NewLedger(t, rand.New(rand.NewPCG(1, 2)))}
	for _, m := range replicas {
		tr.loads = append(tr.loads, history.StartSteady(tr.ledger, nil, m.rocketmq, m.http))
	}
	return tr
}

// awaitMore waits for further acknowledgements, of which one is for a message sent after the call.
func (tr *traffic) awaitMore() {
	tr.t.Helper()
	mark, size := tr.ledger.Mark(), tr.ledger.Size()
	await(tr.t, "acknowledgements", func() bool { return tr.ledger.Size() >= size+10 && len(tr.ledger.Acknowledgers(mark)) > 0 })
}

// verify ends the traffic, and checks that each replica has every acknowledged message at its
// offset and no message twice. It returns the messages of the last replica.
func (tr *traffic) verify(replicas ...*member) (stored history.Contents) {
	tr.t.Helper()
	for _, load := range tr.loads {
		load.End()
	}
	for _, m := range replicas {
		stored = history.ReadAll(tr.t, m.name, m.rocketmq, tr.ledger.Ends())
		tr.ledger.Check(tr.t, m.name, stored)
	}
	return stored
}
