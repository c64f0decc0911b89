package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets"
)

// declaredHosts returns the hosts a, b and c, not started, with the same settings.
func declaredHosts(t *testing.T, network sockets.Network, settings ...string) (hosts []*member) {
	t.Helper()
	for _, name := range []string{"a", "b", "c"} {
		m := &member{t: t, options: nodetest.Options(network, t.TempDir(), settings...)}
		m.set("cluster.self=" + name)
		hosts = append(hosts, m)
	}
	return hosts
}

func startDeclared(hosts ...*member) {
	for _, m := range hosts {
		m.startWith()
	}
}

// startWith starts a host with further settings, for this run only.
func (m *member) startWith(settings ...string) {
	o := m.options
	o.Loader.Set = slices.Concat(o.Loader.Set, settings)
	m.Node = nodetest.StartWith(m.t, o)
}

const noCluster = "cluster={members: [], witness: '', self: ''}"

func TestDeclaredCoreFormsAroundAnExistingStore(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		hosts := declaredHosts(t, network, "cluster.members=a=127.0.0.1:7000,b=127.0.0.1:7010,c=127.0.0.1:7020")
		old := hosts[2]
		old.startWith(noCluster, "roles=namesrv,broker", "broker.store.segment=256KiB")
		c := connect(t, client.Options{Network: network})
		must(t, admin.CreateTopic(t.Context(), c, old.Addr(node.Broker), oneQueue("orders")))
		_, err := c.CallOK(t.Context(), old.Addr(node.Broker), javaSend("1"))
		must(t, err)
		old.Stop()

		// The controllers form without the store's broker, and must not elect an empty one.
		old.startWith("broker.replication.role=none", "broker.namesrv=[]", "broker.store.dir="+t.TempDir())
		startDeclared(hosts[:2]...)
		hosts[0].awaitControl(replica.StatusRoute, "the first election waits for replica 3")
		old.Stop()
		startDeclared(old)
		if master, _ := awaitElected(t, hosts...); master != old {
			t.Fatal("an empty replica was elected")
		}

		for _, m := range hosts {
			m.Stop()
			m.set("cluster.members=c=127.0.0.1:8000,a=127.0.0.1:8010,b=127.0.0.1:8020")
		}
		startDeclared(hosts...)
		master, slaves := awaitElected(t, hosts...)
		master.Stop()
		master, _ = awaitElected(t, slaves...)
		_, err = c.CallOK(t.Context(), master.Addr(node.Broker), javaSend("2"))
		must(t, err)
		awaitBodies(t, connect(t, client.Options{Network: network, NameServers: []string{master.Addr(node.Namesrv)}}), "orders", "1", "2")
	})
}

func TestDeclaredPairContinuesASidecarWithoutDuplicates(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, coreDir := memnet.New(), t.TempDir()
		core := nodetest.Start(t, network, coreDir, "roles=namesrv,broker")
		hosts := declaredHosts(t, network, "cluster={members: ['a=127.0.0.1:7000', 'b=127.0.0.1:7010'], witness: 'c=127.0.0.1:7020'}", upstreamKey+"namesrv="+namesrvAddr)
		old := hosts[1]
		old.startWith(noCluster, "roles=sidecar", "sidecar.store.segment=256KiB")
		old.post("demo", "forwarded")
		awaitDrained(t, old.Node)
		core.Stop()
		old.post("demo", "backlog")
		old.Stop()

		startDeclared(hosts...)
		awaitElected(t, hosts[:2]...)
		old.Stop()
		master, _ := awaitElected(t, hosts[0])
		master.post("demo", "new")
		nodetest.Start(t, network, coreDir, "roles=namesrv,broker")
		awaitDrained(t, master.Node)
		awaitBodies(t, connect(t, client.Options{Network: network}), "demo", "forwarded", "backlog", "new")
	})
}

func TestGroupMovesToTheDeclarationHostByHost(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		var hosts []*member
		for i, name := range []string{"east", "west", "north"} {
			hosts = append(hosts, &member{t: t, options: nodetest.Options(network, t.TempDir(), "roles=broker,controller", "broker.namesrv=[]",
				fmt.Sprintf("broker={listen: '127.0.0.1:70%d1', vip_channel: false, replication: {role: auto, id: %d, listen: '127.0.0.1:70%[1]d2'}}", i, i+5),
				fmt.Sprintf("controller={id: %s, listen: '', peer_listen: '127.0.0.1:70%d3'}", name, i),
				"controller.peers=east=127.0.0.1:7003,west=127.0.0.1:7013,north=127.0.0.1:7023")})
		}
		startDeclared(hosts...)
		initControllers(hosts[0])
		for _, m := range hosts {
			awaitElected(t, hosts...)
			m.Stop()
			m.options = nodetest.Options(network, m.Config().Data, "cluster.self="+m.Config().Controller.ID,
				"cluster.members=east/5=127.0.0.1:7000,west/6=127.0.0.1:7010,north/7=127.0.0.1:7020")
			startDeclared(m)
		}
		awaitElected(t, hosts...)
	})
}
