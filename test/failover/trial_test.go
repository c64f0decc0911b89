//go:build failover

package failover

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/test/harness/cluster"
	"github.com/sluicemq/sluice/test/harness/history"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// A layout is the kind of group under test.
type layout string

const (
	brokers  layout = "brokers"  // three, with min_in_sync 2
	sidecars layout = "sidecars" // two, with min_in_sync 1, which forward to a single broker
)

func forBothLayouts(t *testing.T, test func(*testing.T, layout)) {
	t.Parallel()
	for _, l := range []layout{brokers, sidecars} {
		t.Run(string(l), func(t *testing.T) {
			t.Parallel()
			test(t, l)
		})
	}
}

// A trial is a group and the history of its clients. The clients reach every replica, whatever its role,
// unless its host is unplugged.
type trial struct {
	*cluster.Group
	t        *testing.T
	rng      *rand.Rand
	network  *netns.Network
	upstream string // the address of the sidecars' broker

	ledger    *history.Ledger
	loads     []*history.Load
	consumers []*history.Consumer
}

// newTrial starts a group without clients.
func newTrial(t *testing.T, l layout, o cluster.Options) *trial {
	t.Helper()
	rng := rand.New(rand.NewPCG(*seedFlag, uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
	s := &trial{t: t, rng: rng, network: cluster.NewNetwork(t), ledger: history.NewLedger(t, rng)}
	o.Seed = rng.Uint64()
	if l == brokers {
		if !strings.Contains(o.Replication, "min_in_sync") {
			o.Replication = "min_in_sync: 2, " + o.Replication
		}
		s.Group = cluster.StartCore(t, s.network, o)
	} else {
		var nameServer string
		nameServer, s.upstream = cluster.StartUpstream(t, s.network)
		o.Upstream = "backoff: {min: 100ms, max: 500ms}"
		s.Group = cluster.StartEdge(t, s.network, []string{nameServer}, o)
	}
	return s
}

// newLoadedTrial starts a group and its clients, and returns it with its master.
func newLoadedTrial(t *testing.T, l layout, o cluster.Options) (*trial, *cluster.Node) {
	t.Helper()
	s := newTrial(t, l, o)
	s.startClients()
	return s, s.AwaitInSync()
}

// startClients starts producers and a consumer for each replica, and waits for an acknowledgement.
func (s *trial) startClients() {
	s.t.Helper()
	for _, n := range s.Replicas {
		s.loads = append(s.loads, history.StartSteady(s.ledger, s.Client, n.RocketMQ, n.HTTP))
		s.consumers = append(s.consumers, history.StartConsumer(s.t, s.Client, n.Name, n.RocketMQ, 250*time.Millisecond, nil))
	}
	s.awaitAcks()
}

// awaitAcks waits until a replica that is not excluded has acknowledged a new message, and returns it.
func (s *trial) awaitAcks(excluded ...*cluster.Node) (master *cluster.Node) {
	s.t.Helper()
	mark := s.ledger.Mark()
	s.Await("an acknowledgement", func() error {
		for _, master = range cluster.Without(s.Replicas, excluded...) {
			if s.hasAcknowledged(master, mark) {
				return nil
			}
		}
		return errors.New("there is none")
	})
	return master
}

func (s *trial) hasAcknowledged(n *cluster.Node, since history.Mark) bool {
	return slices.Contains(s.ledger.Acknowledgers(since), n.RocketMQ)
}

func (s *trial) wantNoAcks(n *cluster.Node, since history.Mark, when string) {
	s.t.Helper()
	if s.hasAcknowledged(n, since) {
		s.t.Fatalf("%s acknowledged a message that was sent %s", n, when)
	}
}

// failOver waits for the successor of a failed master, calls repair, and waits until all replicas are in sync.
// Of the messages sent after the successor's first acknowledgement, only one replica per term may acknowledge any.
func (s *trial) failOver(old *cluster.Node, repair func()) (master *cluster.Node) {
	s.t.Helper()
	successor := s.awaitAcks(old)
	term, mark := s.status(successor).Term, s.ledger.Mark()
	repair()
	s.AwaitInSync()
	s.awaitAcks()
	servers := s.ledger.Acknowledgers(mark)
	master = s.AwaitInSync()
	if last := s.status(master).Term; int64(len(servers)) > 1+last-term {
		s.t.Fatalf("%v acknowledged messages in the terms %d to %d", servers, term, last)
	}
	return master
}

func (s *trial) status(n *cluster.Node) replica.Status {
	s.t.Helper()
	return n.Await("a status", func(replica.Status) bool { return true })
}

// isolate cuts some nodes off from the others. Clients still reach both sides.
func (s *trial) isolate(nodes ...*cluster.Node) {
	s.network.Cut(cluster.Hosts(nodes...), cluster.Hosts(cluster.Without(s.Nodes, nodes...)...))
}

// awaitTail waits until a master that has been cut off from a slave has stored a further message.
// It accepts messages only for max_lag, so that must be long enough for a busy machine.
func (s *trial) awaitTail(master *cluster.Node) {
	s.t.Helper()
	end := s.status(master).End
	// The other producers may all be waiting for a response.
	s.loads = append(s.loads, history.StartSteady(s.ledger, s.Client, master.RocketMQ, ""))
	master.Await("uncommitted messages", func(now replica.Status) bool { return now.End > end })
}

// verify stops the clients, and checks their history against the master and the upstream.
func (s *trial) verify() {
	s.t.Helper()
	s.awaitAcks()
	for _, w := range s.loads {
		w.End()
	}
	ends := s.ledger.Ends()
	for _, c := range s.consumers {
		c.Stop(ends)
	}
	master, stored := s.readMaster(ends)
	s.ledger.Check(s.t, master.Name, stored)
	for _, c := range s.consumers {
		c.Check(s.t, master.Name, stored)
	}
	if s.upstream != "" {
		s.verifyUpstream(stored)
	}
}

// readMaster reads all messages, once all are committed and readable.
func (s *trial) readMaster(ends map[int32]int64) (master *cluster.Node, stored history.Contents) {
	s.t.Helper()
	s.Await("the master's messages", func() (err error) {
		master = s.AwaitInSync()
		before := s.status(master)
		if stored, err = history.Read(s.t.Context(), s.Client, master.RocketMQ, ends); err != nil {
			return err
		}
		if after := s.status(master); before.Committed != after.End {
			return fmt.Errorf("%s still commits: %+v", master, after)
		}
		return nil
	})
	return master, stored
}

// verifyUpstream demands that the upstream has the sidecars' messages, each once and in its queue's order.
func (s *trial) verifyUpstream(stored history.Contents) {
	s.t.Helper()
	var forwarded history.Contents
	s.Await("the upstream to have the sidecars' messages", func() (err error) {
		if forwarded, err = history.Read(s.t.Context(), s.Client, s.upstream, nil); err != nil {
			return err
		}
		if len(forwarded.Places()) > len(stored.Places()) { // a send that was abandoned may be stored late
			_, stored = s.readMaster(nil)
		}
		if have, want := len(forwarded.Places()), len(stored.Places()); have != want {
			return fmt.Errorf("it has %d of %d", have, want)
		}
		return nil
	})
	history.CheckForwarded(s.t, "upstream", stored.Places(), true, forwarded)
}
