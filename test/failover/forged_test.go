//go:build failover

package failover

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

// A fake peer takes the place of an in-sync slave, whose acknowledgement is all that the master waits for.
func TestAcknowledgementOfUnsentDataIsNotCounted(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, master := newLoadedTrial(t, l, cluster.Options{SeparateControllers: true, Replication: "max_lag: 30s"})
		for _, c := range s.Controllers {
			c.Kill() // so that the slave stays in the set
		}
		slaves := cluster.Without(s.Replicas, master)
		s.network.Cut(cluster.Hosts(master), cluster.Hosts(slaves...))
		mark := s.ledger.Mark()
		s.awaitTail(master)
		var slave *cluster.Node
		var identity wire.Hello
		for _, n := range slaves { // the one with the longest log
			_, hello := s.greet(n, wire.Hello{Group: s.status(n).Group, Peer: wire.Peer{ID: 99}, Store: "probe"})
			if hello.End >= identity.End {
				slave, identity = n, hello
			}
		}
		slave.Kill()

		s.acknowledgeTooMuch(master, identity)
		status := master.Await("the reason for the disconnection", func(now replica.Status) bool {
			return slices.ContainsFunc(now.Slaves, func(v replica.SlaveStatus) bool {
				return v.ID == slave.ID && !v.Connected && strings.Contains(v.Problem, "impossible acknowledgement")
			})
		})
		if status.Committed > identity.End {
			t.Fatalf("the master has committed up to %d, and the slave's log ends at %d", status.Committed, identity.End)
		}
		s.wantNoAcks(master, mark, "after its slaves were cut off")
		s.network.Heal()
		cluster.Start(append(slices.Clone(s.Controllers), slave)...)
		s.verify()
	})
}

// greet connects to a replica's replication port, and exchanges hellos.
func (s *trial) greet(n *cluster.Node, ours wire.Hello) (conn *wire.Conn, theirs wire.Hello) {
	s.t.Helper()
	raw, err := s.Client.Dial(s.t.Context(), n.Replication)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = raw.Close() })
	if conn, err = peerSecurity(s.t).Client(raw); err == nil {
		conn.SetTimeout(harness.Patience)
		err = conn.SendHello(ours)
	}
	if err == nil {
		theirs, err = conn.ReceiveHello()
	}
	if err != nil {
		s.t.Fatalf("greet %s: %v", n, err)
	}
	return conn, theirs
}

// acknowledgeTooMuch joins as a slave, acknowledges an offset after the master's log, and waits for the disconnection.
func (s *trial) acknowledgeTooMuch(master *cluster.Node, slave wire.Hello) {
	s.t.Helper()
	slave.Follow = true
	conn, theirs := s.greet(master, slave)
	_, err := conn.Expect(wire.Tombstones, 1<<20)
	err = errors.Join(err, conn.Send(wire.Frame{Type: wire.Join, A: slave.End}), conn.Send(wire.Frame{Type: wire.Ack, A: theirs.End + 1<<30}))
	if err != nil {
		s.t.Fatal(err)
	}
	for err == nil {
		_, err = conn.Receive(64 << 20)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Fatal("the master keeps the connection")
	}
}
