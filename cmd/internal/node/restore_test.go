package node_test

import (
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/spool/offline"
)

// A lostCore is a core of three that has stored the message "1", and has stopped.
type lostCore struct {
	t       *testing.T
	network *memnet.Network
	hosts   []*member // the last master comes first
}

func newLostCore(t *testing.T) lostCore {
	c := lostCore{t: t, network: memnet.New()}
	hosts := declaredHosts(t, c.network, "cluster.members=a=127.0.0.1:7000,b=127.0.0.1:7010,c=127.0.0.1:7020")
	startDeclared(hosts...)
	master, slaves := awaitElected(t, hosts...)
	c.hosts = append([]*member{master}, slaves...)
	must(t, admin.CreateTopic(t.Context(), c.connect(master), master.Addr(node.Broker), oneQueue("orders")))
	c.send(master, "1")
	time.Sleep(time.Second) // the slower slave gets it too
	for _, m := range append(slaves, master) {
		m.Stop()
	}
	return c
}

func (c lostCore) connect(m *member) *client.Client {
	return connect(c.t, client.Options{Network: c.network, NameServers: []string{m.Addr(node.Namesrv)}})
}

func (c lostCore) send(master *member, body string) {
	c.t.Helper()
	_, err := c.connect(master).CallOK(c.t.Context(), master.Addr(node.Broker), javaSend(body))
	must(c.t, err)
}

// promoteByHand takes the manual's steps on the last host, which stores the message "2" meanwhile.
func (c lostCore) promoteByHand(last *member) {
	last.startWith("broker.replication={role: master, min_in_sync: 1}")
	last.expectControl(http.MethodPost, replica.PromoteRoute+"?force=true", http.StatusOK)
	last.await(replica.Serving)
	c.send(last, "2")
	last.Stop()
	last.startWith()
}

func TestCoreOfThreeIsRebuiltFromItsLastHost(t *testing.T) {
	fixture.Slow(t)
	for name, tt := range map[string]struct {
		last int
		lost []int
	}{
		"from the master":       {0, []int{1, 2}},
		"from a slave":          {1, []int{0, 2}},
		"with one that returns": {1, []int{0}},
		"with two that return":  {1, nil},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				c := newLostCore(t)
				for _, i := range tt.lost {
					must(t, os.RemoveAll(c.hosts[i].Config().Data))
				}
				last := c.hosts[tt.last]
				c.promoteByHand(last)
				last.Stop() // the promotion is not forgotten
				startDeclared(c.hosts...)
				if master, _ := awaitElected(t, c.hosts...); master != last {
					t.Fatal("the promoted host was not elected")
				}
				if last.Replica().PromotedByHand() {
					t.Error("the promotion still counts after an election")
				}
				last.Stop()
				master, _ := awaitElected(t, c.hosts[(tt.last+1)%3], c.hosts[(tt.last+2)%3])
				c.send(master, "3")
				awaitBodies(t, c.connect(master), "orders", "1", "2", "3")
			})
		})
	}
}

func TestBackupOfOneHostRestoresAnother(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newLostCore(t)
		restored := c.hosts[0]
		must(t, os.RemoveAll(restored.Config().Data))
		must(t, os.Rename(c.hosts[1].Config().Data, restored.Config().Data))
		must(t, os.RemoveAll(c.hosts[2].Config().Data))
		c.promoteByHand(restored)
		startDeclared(c.hosts[1:]...)
		first, _ := awaitElected(t, c.hosts...)
		if slaves := first.Replica().Status().Slaves; len(slaves) != 2 {
			t.Errorf("the master lists the slaves %+v, want the two others", slaves)
		}
		restored.Stop()
		master, _ := awaitElected(t, c.hosts[1:]...)
		awaitBodies(t, c.connect(master), "orders", "1", "2")
	})
}

// The empty hosts may only lack their mounts, and have newer messages.
func TestLastHostIsNotElectedWithoutAnOperator(t *testing.T) {
	fixture.Slow(t)
	for last := range 2 {
		fixture.Bubble(t, func(t *testing.T) {
			c := newLostCore(t)
			must(t, os.RemoveAll(c.hosts[1-last].Config().Data))
			must(t, os.RemoveAll(c.hosts[2].Config().Data))
			startDeclared(c.hosts...)
			time.Sleep(time.Minute)
			for _, m := range c.hosts {
				if s := m.Replica().Status(); s.Role == replica.Master {
					t.Errorf("got a master: %+v", s)
				}
			}
		})
	}
}

func TestReplicasThatStoppedInOrderVerifyAsClean(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		for _, m := range newLostCore(t).hosts {
			s, err := offline.Open(node.StoreDir(m.Config(), "broker"))
			must(t, err)
			_, err = s.Verify(t.Context(), func(f offline.Finding) { t.Error(f) }, nil)
			if must(t, err); !s.StoppedInOrder() {
				t.Errorf("%s shows a crash, want a clean stop", m.Config().Cluster.Self)
			}
			s.Close()
		}
	})
}
