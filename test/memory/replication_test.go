//go:build system && !race

package memory

import (
	"context"
	"fmt"
	"net/http"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	generator "github.com/sluicemq/sluice/internal/bench"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/test/harness"
)

// A replicaNode is one process of a pair.
type replicaNode struct {
	child                *harness.Child
	data, remoting, peer string
}

// The formats of a node's configuration. Their arguments are the address for clients, the replication keys and
// an address at which nothing listens.
const (
	replicatedBroker = `roles: [broker]
broker: {listen: %[1]q, namesrv: [%[3]q], store: {segment: 64MiB}, replication: {%[2]s}}`
	replicatedSidecar = `roles: [sidecar]
sidecar:
  inputs: {rocketmq: {listen: %[1]q}, http: {listen: ""}}
  upstreams: {core: {kind: rocketmq, namesrv: [%[3]q]}}
  replication: {%[2]s}`
)

func startReplica(t *testing.T, name, config, keys string) replicaNode {
	n := replicaNode{data: t.TempDir(), remoting: harness.FreeAddr(t), peer: harness.FreeAddr(t)}
	config = fmt.Sprintf(config, n.remoting, fmt.Sprintf("role: %s, listen: %q, %s", name, n.peer, keys), harness.FreeAddr(t))
	n.child = harness.Launch(t, name, harness.WriteConfig(t, name, "data: %s\n%s", n.data, config))
	return n
}

// await returns the node's status once it meets a condition.
func (n replicaNode) await(reached func(*replica.Status) bool) (s replica.Status) {
	n.child.Ready(func(ctx context.Context) error {
		s = replica.Status{}
		err := control.Client{Sockets: nodetest.ControlSockets(n.data)}.Call(ctx, http.MethodGet, replica.StatusRoute, nil, &s)
		if err == nil && !reached(&s) {
			err = fmt.Errorf("the status is %+v", s)
		}
		return err
	})
	return s
}

// grow sends messages of a size until the log has grown by the given bytes. A send that waits for a slow or
// stopped slave may be rejected, so only a minute without growth is a failure.
func (n replicaNode) grow(t *testing.T, bytes, size int64) {
	const step = 16 * mib
	end := n.await((*replica.Status).Ready).End
	for target := end + bytes; end < target; {
		n.child.Ready(func(ctx context.Context) error {
			result, err := generator.Send(ctx, generator.SendOptions{
				Target: generator.Target{Addr: n.remoting, Topic: "t", Conns: 4, Timeout: harness.Patience},
				Count:  step / size, Size: size, InFlight: 256, Batch: 1, Queues: 4,
			})
			if grown := n.await((*replica.Status).Ready).End; grown >= end+size {
				end = grown
				return nil
			}
			return fmt.Errorf("the log does not grow: %+v: %w", result, err)
		})
	}
}

// TestPeakMemoryOfAPair writes more than the limit while the slave is stopped, so a master that buffers for its
// slave fails, and so does a slave that buffers while it catches up.
func TestPeakMemoryOfAPair(t *testing.T) {
	for _, tt := range []struct{ name, config, keys string }{
		// The master continues alone after max_lag.
		{"synchronous sidecars", replicatedSidecar, "ack: sync, max_lag: 2s"},
		// The stopped slave stays connected.
		{"asynchronous brokers", replicatedBroker, "ack: async, max_lag: 1h"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			master := startReplica(t, "master", tt.config, "id: 1, "+tt.keys)
			slave := startReplica(t, "slave", tt.config, fmt.Sprintf("id: 2, master: %q, %s", master.peer, tt.keys))
			catchUp := func() {
				end := master.await((*replica.Status).Ready).End
				slave.await(func(s *replica.Status) bool { return s.State == replica.Following && s.End >= end })
			}
			signalSlave := func(signal syscall.Signal) {
				if err := syscall.Kill(slave.child.PID(), signal); err != nil {
					t.Fatal(err)
				}
			}
			measure := func(phase string, f func()) {
				var ofSlave int
				ofMaster := peakDuring(t, master.child.PID(), func() { ofSlave = peakDuring(t, slave.child.PID(), f) })
				t.Logf("%s: %d MiB of anonymous memory on the master, %d MiB on the slave", phase, ofMaster>>20, ofSlave>>20)
				if max(ofMaster, ofSlave) > maxAnonymous {
					t.Errorf("the limit is %d MiB", maxAnonymous>>20)
				}
			}
			catchUp()
			measure("following", func() {
				master.grow(t, 32*mib, 1024)
				master.grow(t, 16*mib, 256<<10)
				catchUp()
			})
			measure("slave stopped", func() {
				signalSlave(syscall.SIGSTOP)
				master.grow(t, maxAnonymous+32*mib, 1024)
			})
			measure("catching up", func() {
				signalSlave(syscall.SIGCONT)
				catchUp()
			})
		})
	}
}
