package node_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets"
)

// newVoter returns one of three controllers, with a replica of an elected group unless store is empty.
func newVoter(t *testing.T, network sockets.Network, store string, id int) *member {
	m := &member{t: t, options: nodetest.Options(network, t.TempDir(), "roles=controller")}
	if store != "" {
		m = newMember(t, network, store, id, "roles=controller,"+store,
			fmt.Sprintf("%s.replication={listen: '127.0.0.1:700%d', max_lag: 3s}", store, id), fmt.Sprintf("broker.listen=127.0.0.1:80%d0", id))
		m.role = "auto"
	}
	m.set(fmt.Sprintf("controller={id: c%d, listen: '127.0.0.1:0', peer_listen: '127.0.0.1:900%[1]d'}", id),
		"controller.peers=c1=127.0.0.1:9001,c2=127.0.0.1:9002,c3=127.0.0.1:9003")
	return m
}

func initControllers(m *member) {
	m.t.Helper()
	eventually(m.t, func() error {
		if code, body := m.control("POST", controller.InitRoute); code != http.StatusOK {
			return fmt.Errorf("init: %d %s", code, body)
		}
		return nil
	})
}

// awaitElected waits until one of the members serves and the others are in sync, and returns it and the others.
func awaitElected(t *testing.T, members ...*member) (master *member, slaves []*member) {
	t.Helper()
	eventually(t, func() error {
		var all []replica.Status
		master, slaves = nil, nil
		for _, m := range members {
			s := m.Replica().Status()
			if all = append(all, s); s.State == replica.Serving && s.InSyncReplicas == len(members) {
				master = m
			} else if s.State == replica.Following && s.InSync && s.Promotable {
				slaves = append(slaves, m)
			}
		}
		if master == nil || len(slaves) != len(members)-1 {
			return fmt.Errorf("no master with all slaves: %+v", all)
		}
		return nil
	})
	return master, slaves
}

// awaitControl waits until a GET on the control API succeeds and has all texts.
func (m *member) awaitControl(path string, texts ...string) {
	m.t.Helper()
	eventually(m.t, func() error {
		code, body := m.control("GET", path)
		if code != http.StatusOK || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
			return fmt.Errorf("%s: want %q, have %d:\n%s", path, texts, code, body)
		}
		return nil
	})
}

func TestBrokerGroupElectsFailsOverAndHandsOver(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
	var group []*member
	for id := 1; id <= 3; id++ {
		m := newVoter(t, network, "broker", id)
		m.start() // returns although no election is possible yet
		group = append(group, m)
	}
	group[0].expectControl("GET", "/readyz", http.StatusServiceUnavailable, "is a slave")
	group[0].expectControl("GET", "/v1/controller/readyz", http.StatusServiceUnavailable)
	initControllers(group[0])

	first, slaves := awaitElected(t, group...)
	c := connect(t, client.Options{Network: network})
	must(t, admin.CreateTopic(t.Context(), c, first.Addr(node.Broker), oneQueue("orders")))
	producer, err := c.NewProducer(client.ProducerOptions{Group: "shop", Timeout: longWait})
	must(t, err)
	send := func(master *member, body string) {
		t.Helper()
		awaitMaster(t, c, master, "orders")
		_, err := producer.Send(t.Context(), client.NewMessage("orders", []byte(body)))
		must(t, err)
	}
	send(first, "1")
	first.awaitControl("/metrics", "sluice_ready 1", "sluice_replica_controllers_connected 3", "sluice_replica_has_raft_leader 1")
	first.awaitControl("/v1/controller", `"cluster":"DefaultCluster"`, fmt.Sprintf(`"client":%q`, first.Addr(node.Broker)))

	first.Stop()
	second, _ := awaitElected(t, slaves...)
	send(second, "2")

	first.start()
	awaitElected(t, group...)
	handOver(t, second, first)
	first.await(replica.Serving)
	send(first, "3")
	awaitBodies(t, c, "orders", "1", "2", "3")
}

func TestSidecarPairWithAWitness(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	a, b, witness := newVoter(t, network, "sidecar", 1), newVoter(t, network, "sidecar", 2), newVoter(t, network, "", 3)
	for _, m := range []*member{a, b} {
		m.minInSync = 1
		m.start()
	}
	witness.Node = nodetest.StartWith(t, witness.options)
	witness.expectControl("GET", "/readyz", http.StatusServiceUnavailable, "sluice controller init")
	initControllers(witness)

	first, slaves := awaitElected(t, a, b)
	second := slaves[0]
	first.post("demo", "1")
	second.expectHTTP("POST", "/v1/topics/demo/messages", "rejected", http.StatusServiceUnavailable, "is a slave")
	witness.awaitControl("/readyz")
	witness.awaitControl("/metrics", "sluice_controller_has_leader 1", "sluice_controller_voters 3", "sluice_controller_voters_reachable 3",
		"sluice_controller_groups 1", "sluice_controller_groups_without_master 0")

	first.Stop()
	awaitElected(t, second)
	second.post("demo", "2")

	witness.Stop() // a master without controllers keeps serving
	second.awaitControl("/v1/status", fmt.Sprintf(`"status":%q`, storestatus.Degraded), "Raft leader", `"connected":1`)
	// A Raft election that the first stop has caused can still succeed, and its leader steps down later.
	second.awaitControl("/metrics", "sluice_ready 1", "sluice_replica_has_raft_leader 0")
	second.expectHTTP("GET", "/metrics", "", http.StatusOK, "sluice_ready 1")
	second.post("demo", "3")

	first.start()
	awaitElected(t, a, b)
	handOver(t, second, first)
	first.await(replica.Serving)
	first.post("demo", "4")
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
	awaitBodies(t, connect(t, client.Options{Network: network}), "demo", "1", "2", "3", "4")
}
