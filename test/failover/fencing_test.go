//go:build failover

package failover

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness/cluster"
	"github.com/sluicemq/sluice/test/harness/history"
)

func rejectsSends(s replica.Status) bool { return !s.Ready() }

// The master's side of the partition has the Raft leader, which at first still believes that it leads.
func TestMasterIsolatedWithOneControllerAcknowledgesNothing(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, old := newLoadedTrial(t, l, cluster.Options{SeparateControllers: true})
		s.isolate(old, s.RaftLeader())
		mark := s.ledger.Mark()
		s.failOver(old, func() {
			old.Await("a stopped service", func(s replica.Status) bool { return s.State == replica.Waiting })
			s.wantNoAcks(old, mark, "after the partition")
			s.network.Heal()
		})
		s.verify()
	})
}

// The controllers have added a slave to the in-sync set and may elect it, but the master never hears of that.
func TestLostResponseToASetExpansionLosesNothing(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		proxy := &controllerProxy{t: t}
		s, master := newLoadedTrial(t, l, cluster.Options{SeparateControllers: true, Proxy: proxy.start, Replication: "min_in_sync: 1"})
		slaves := cluster.Without(s.Replicas, master)
		for _, n := range slaves {
			n.Kill()
		}
		s.AwaitInSync(slaves...)
		s.awaitAcks() // of messages that the slave lacks
		slave := slaves[0]
		proxy.deafen(master)
		slave.Start()
		s.awaitRecorded(slave, true)
		proxy.mute(master) // or it would have the slave removed again
		s.network.Cut(cluster.Hosts(master), cluster.Hosts(slave))
		mark := s.ledger.Mark()
		master.Await("rejected sends", rejectsSends)
		s.wantNoAcks(master, mark, "after it had lost a slave that it had proposed")
		master.Kill()
		proxy.restore()
		s.failOver(master, func() {
			s.network.Heal()
			cluster.Start(cluster.Without(s.Replicas, slave)...)
		})
		s.verify()
	})
}

// awaitRecorded waits until the Raft leader's record has a replica inside or outside the in-sync set.
func (s *trial) awaitRecorded(n *cluster.Node, inSync bool) {
	s.t.Helper()
	s.Await("a change of the in-sync set", func() error {
		if s.isRecordedInSync(n) != inSync {
			return errors.New("it has not happened")
		}
		return nil
	})
}

func (s *trial) isRecordedInSync(n *cluster.Node) bool {
	s.t.Helper()
	status, err := s.RaftLeader().ControllerStatus()
	if err != nil || len(status.Groups) != 1 {
		s.t.Fatalf("the controller's status is %+v: %v", status, err)
	}
	for _, r := range status.Groups[0].Replicas {
		if r.ID == n.ID && r.InSync {
			return true
		}
	}
	return false
}

// Without its slaves the master is no quorum of the recorded set, although min_in_sync lets it run alone.
func TestAcknowledgementsWaitForTheRemovalOfLostSlaves(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, master := newLoadedTrial(t, l, cluster.Options{SeparateControllers: true, Replication: "min_in_sync: 1"})
		slaves := cluster.Without(s.Replicas, master)
		for _, n := range slices.Concat(s.Controllers, slaves) {
			n.Kill()
		}
		mark := s.ledger.Mark()
		master.Await("a stopped service", func(s replica.Status) bool { return s.State == replica.Waiting })
		s.wantNoAcks(master, mark, "while the rest of the in-sync set was down")
		cluster.Start(s.Controllers...)
		s.awaitAcks()
		for _, slave := range slaves {
			if s.isRecordedInSync(slave) {
				t.Fatalf("messages are acknowledged without %s, which is still in the in-sync set", slave)
			}
		}
		cluster.Start(slaves...)
		s.verify()
	})
}

// The former master registers twice: by itself when it resumes, and through a copy of its registration that arrives late.
func TestFormerMasterDoesNotChangeTheRoute(t *testing.T) {
	t.Parallel()
	s, old := newLoadedTrial(t, brokers, cluster.Options{SeparateControllers: true})
	term := s.status(old).Term
	old.Pause()
	s.failOver(old, func() {
		survivors := cluster.Without(s.Replicas, old)
		s.Await("routes to the new master", func() error { return s.checkRoutes(survivors, old) })
		wantRoutes := func() {
			if err := s.checkRoutes(survivors, old); errors.Is(err, errStaleRoute) {
				t.Fatal(err)
			}
		}
		for _, n := range survivors {
			s.registerAsMaster(n, old, term)
		}
		wantRoutes()
		old.Resume()
		old.Await("a slave", func(s replica.Status) bool { wantRoutes(); return s.State == replica.Following })
		s.Await("routes to the new master", func() error { return s.checkRoutes(s.Replicas, old) })
	})
	s.verify()
}

var errStaleRoute = errors.New("the route leads to the former master")

// checkRoutes returns an error unless the name servers on some nodes know a master other than old.
func (s *trial) checkRoutes(nameServers []*cluster.Node, old *cluster.Node) (err error) {
	for _, n := range nameServers {
		var route protocol.TopicRouteData
		response, failed := s.exchange(n.Addr(cluster.NamesrvPort), protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: history.Topic}, nil)
		if failed == nil {
			failed = errors.Join(response.Err(), protocol.Unmarshal(response.Body, &route))
		}
		switch {
		case failed != nil:
			err = errors.Join(err, failed)
		case len(route.BrokerDatas) != 1 || route.BrokerDatas[0].BrokerAddrs[0] == "":
			err = errors.Join(err, fmt.Errorf("%s has no master: %+v", n, route))
		case route.BrokerDatas[0].BrokerAddrs[0] == old.RocketMQ:
			err = errors.Join(err, fmt.Errorf("%s: %w", n, errStaleRoute))
		}
	}
	return err
}

// registerAsMaster sends a name server the registration that a broker made in a term.
func (s *trial) registerAsMaster(nameServer, broker *cluster.Node, term int64) {
	s.t.Helper()
	table := protocol.TopicConfigSerializeWrapper{DataVersion: protocol.DataVersion{StateVersion: term}, TopicConfigTable: map[string]protocol.TopicConfig{}}
	for _, topic := range []string{history.Topic, "other"} {
		table.TopicConfigTable[topic] = protocol.TopicConfig{TopicName: topic, Perm: 6, ReadQueueNums: history.Queues, WriteQueueNums: history.Queues}
	}
	body, err := (&protocol.RegisterBrokerBody{TopicConfigSerializeWrapper: table}).Encode(false)
	if err != nil {
		s.t.Fatal(err)
	}
	response, err := s.exchange(nameServer.Addr(cluster.NamesrvPort), protocol.RegisterBroker, &protocol.RegisterBrokerRequest{
		ClusterName: "DefaultCluster", BrokerName: "broker-a", BrokerAddr: broker.RocketMQ, HAServerAddr: broker.Replication,
	}, body)
	if err != nil || response.Err() != nil {
		s.t.Fatalf("register: %v, %+v", err, response)
	}
}
