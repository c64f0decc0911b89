// Package cluster starts replica groups with automatic fail-over. Each process has a host of its own; see package netns.
//
//	network := cluster.NewNetwork(t)
//	core := cluster.StartCore(t, network, cluster.Options{})
//	edge := cluster.StartEdge(t, network, core.NameServers, cluster.Options{})
//	network.Cut(edge.Hosts(), core.Hosts()) // the WAN
//	old := edge.Master()
//	old.Kill()
//	edge.Master(old)
//
// Clients connect from a group's Client host, which is a sockets.Network.
package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// A Group is a replica group and its controllers. Only the test's goroutine may call its methods.
type Group struct {
	Nodes       []*Node // all; one may be both a replica and a controller
	Replicas    []*Node
	Controllers []*Node
	// NameServers are the addresses that RocketMQ clients are given. For sidecars, they are their own ports.
	NameServers []string
	Client      *netns.Host // a host at the same site, without a process

	t      testing.TB
	dialed []string // the addresses at which replicas reach the controllers
}

// NewNetwork returns a network for groups.
func NewNetwork(t testing.TB) *netns.Network { return netns.New(t, netns.LargeMTU, 1) }

// Hosts returns all hosts of the site, including Client.
func (g *Group) Hosts() []*netns.Host { return append(Hosts(g.Nodes...), g.Client) }

// Hosts returns the hosts of nodes.
func Hosts(nodes ...*Node) (hosts []*netns.Host) {
	for _, n := range nodes {
		hosts = append(hosts, n.Host)
	}
	return hosts
}

// Without returns the nodes that are not excluded.
func Without(nodes []*Node, excluded ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return slices.Contains(excluded, n) })
}

// Start starts nodes together, and waits until they respond.
func Start(nodes ...*Node) {
	for _, n := range nodes {
		n.Launch()
	}
	for _, n := range nodes {
		n.awaitResponse()
	}
}

// Master waits until a running replica that is not excluded accepts messages, and returns it.
// Exclude a master that is cut off: it may not have noticed yet.
func (g *Group) Master(excluded ...*Node) (master *Node) {
	g.t.Helper()
	g.Await("a master", func() (err error) {
		master, _, err = findMaster(Without(g.Replicas, excluded...))
		return err
	})
	return master
}

// findMaster returns the serving replica with the highest term.
func findMaster(replicas []*Node) (master *Node, status replica.Status, err error) {
	for _, n := range replicas {
		s, failed := n.Status()
		if failed == nil && s.Ready() && s.Term >= status.Term {
			master, status = n, s
		}
	}
	if master == nil {
		return nil, status, errors.New("no replica serves")
	}
	return master, status, nil
}

// AwaitInSync waits until the in-sync set consists of all replicas that are not excluded, and returns the master.
func (g *Group) AwaitInSync(excluded ...*Node) (master *Node) {
	g.t.Helper()
	replicas := Without(g.Replicas, excluded...)
	g.Await("replicas in sync", func() (err error) {
		var status replica.Status
		if master, status, err = findMaster(replicas); err != nil {
			return err
		}
		for _, n := range Without(replicas, master) {
			if s, err := n.Status(); err != nil || s.State != replica.Following || !s.InSync || !s.Promotable || s.Term != status.Term {
				return fmt.Errorf("%s is not in sync", n)
			}
		}
		if status.InSyncReplicas != len(replicas) {
			return fmt.Errorf("the in-sync set of %s has %d members", master, status.InSyncReplicas)
		}
		return nil
	})
	return master
}

// Promote makes a replica the master, unless it is, and waits until all are in sync.
func (g *Group) Promote(n *Node) {
	g.t.Helper()
	g.Await(n.Name+" as the master", func() error {
		if g.AwaitInSync() == n {
			return nil
		}
		n.Command("replica", "promote")
		return errors.New("another replica has been elected since")
	})
}

// RaftLeader waits until a running controller that is not excluded is the Raft leader, and returns it.
func (g *Group) RaftLeader(excluded ...*Node) (leader *Node) {
	g.t.Helper()
	g.Await("a Raft leader", func() error {
		for _, leader = range Without(g.Controllers, excluded...) {
			if s, _ := leader.ControllerStatus(); s.State == controller.Leader {
				return nil
			}
		}
		return errors.New("there is none")
	})
	return leader
}

// Describe returns the status of all replicas and controllers as an error.
func (g *Group) Describe() (err error) {
	for _, n := range g.Replicas {
		s, failed := n.Status()
		err = errors.Join(err, cmp.Or(failed, fmt.Errorf("%s: %+v", n, s)))
	}
	for _, n := range g.Controllers {
		s, failed := n.ControllerStatus()
		err = errors.Join(err, cmp.Or(failed, fmt.Errorf("%s: %+v", n, s)))
	}
	return err
}

// Await is the function Await, and describes the group if it fails.
func (g *Group) Await(what string, check func() error) {
	g.t.Helper()
	if err := poll(check); err != nil {
		g.t.Fatalf("waited in vain for %s: %v\n%v", what, err, g.Describe())
	}
}

// Await polls check until it returns nil, and fails the test after harness.Patience.
func Await(t testing.TB, what string, check func() error) {
	t.Helper()
	if err := poll(check); err != nil {
		t.Fatalf("waited in vain for %s: %v", what, err)
	}
}

func poll(check func() error) error {
	deadline := time.Now().Add(harness.Patience)
	for pace := time.Tick(100 * time.Millisecond); ; <-pace {
		late := time.Now().After(deadline)
		if err := check(); err == nil || late {
			return err
		}
	}
}
