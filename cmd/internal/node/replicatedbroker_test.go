package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

func oneQueue(topic string) protocol.TopicConfig {
	return protocol.TopicConfig{TopicName: topic, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6}
}

// awaitMaster waits until the name server leads clients of the topics to m, and returns the broker's name.
func awaitMaster(t *testing.T, c *client.Client, m *member, topics ...string) string {
	t.Helper()
	name := m.Config().Broker.Name
	for _, topic := range topics {
		eventually(t, func() error {
			route, err := c.RefreshRoute(t.Context(), topic)
			if err != nil {
				return err
			}
			if addr, _ := route.Master(name); addr != m.Addr(node.Broker) {
				return fmt.Errorf("the master of %s is %q, want %s", topic, addr, m.Addr(node.Broker))
			}
			return nil
		})
	}
	return name
}

func createUser(t *testing.T, c *client.Client, addr, name string) error {
	body, err := protocol.Marshal(protocol.UserInfo{Password: name + "-secret", UserType: "Super"})
	must(t, err)
	_, err = c.CallOK(t.Context(), addr, protocol.NewRequest(protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, body))
	return err
}

func expectUser(t *testing.T, c *client.Client, addr, name string) {
	t.Helper()
	response, err := c.CallOK(t.Context(), addr, protocol.NewRequest(protocol.AuthGetUser, &protocol.UserRequest{Username: name}, nil))
	must(t, err)
	if !strings.Contains(string(response.Body), name+"-secret") {
		t.Errorf("user %s at %s: %q", name, addr, response.Body)
	}
}

func expectPopped(t *testing.T, consumer *client.PopConsumer, want string) *client.Message {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), longWait)
	defer cancel()
	got, err := consumer.Receive(ctx)
	must(t, err)
	if len(got) != 1 || string(got[0].Body) != want {
		t.Fatalf("popped %d messages, the first %q; want only %q", len(got), got[0].Body, want)
	}
	return got[0]
}

// edgeWithBacklog returns two copies of the data directory of a sidecar that has forwarded nothing.
func edgeWithBacklog(t *testing.T, bodies ...string) (original, backup string) {
	original, backup = t.TempDir(), t.TempDir()
	offline := memnet.New()
	edge := nodetest.Start(t, offline, original, "roles=sidecar")
	post(t, offline, edge, bodies...)
	edge.Stop()
	must(t, os.CopyFS(backup, os.DirFS(original)))
	return original, backup
}

func TestBrokerStateSurvivesARoleChange(t *testing.T) {
	fixture.Slow(t)
	for name, way := range switches {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, network := t.Context(), memnet.New()
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
			p := newPair(t, network, "broker", "broker.transactions={timeout: 1s, check_interval: 1s, max_checks: 127}").start()
			forward := func(dir string) {
				edge := nodetest.Start(t, network, dir, "roles=sidecar", upstreamKey+"backoff={min: 10ms, max: 100ms}")
				awaitDrained(t, edge)
				edge.Stop()
			}
			topics := []string{"orders", "timers", "halves", "pops", "demo"}
			c, addr := connect(t, client.Options{Network: network, HeartbeatInterval: time.Second}), p.master.Addr(node.Broker)
			for _, topic := range topics {
				must(t, admin.CreateTopic(ctx, c, addr, oneQueue(topic)))
			}
			must(t, admin.CreateGroup(ctx, c, addr, protocol.SubscriptionGroupConfig{GroupName: "disabled", RetryQueueNums: 1}))
			must(t, admin.CreateGroup(ctx, c, addr, protocol.SubscriptionGroupConfig{GroupName: "readers", ConsumeEnable: true}))
			must(t, createUser(t, c, addr, "alice"))
			orders := protocol.MessageQueue{Topic: "orders", BrokerName: awaitMaster(t, c, p.master, topics...)}

			edge, restoredEdge := edgeWithBacklog(t, "e1", "e2")
			forward(edge)
			var decided atomic.Bool
			checker := client.CheckFunc(func(context.Context, *client.Message) client.TransactionState {
				if decided.Load() {
					return client.Commit
				}
				return client.Unknown
			})
			producer, err := c.NewProducer(client.ProducerOptions{Group: "shop", Timeout: longWait, Checker: checker})
			must(t, err)
			send := func(topic, body string, options ...client.MessageOption) {
				_, err := producer.Send(ctx, client.NewMessage(topic, []byte(body), options...))
				must(t, err)
			}
			send("orders", "o1")
			send("orders", "o2")
			must(t, c.CommitOffset(ctx, "readers", orders, 1))
			send("pops", "p1")
			popper, err := c.NewPopConsumer(ctx, client.PopOptions{
				Group: "poppers", Subscriptions: []client.Subscription{{Topic: "pops"}}, FromWhere: client.FromFirst, InvisibleTime: time.Hour,
			})
			must(t, err)
			inFlight := expectPopped(t, popper, "p1")
			_, err = producer.SendTransaction(ctx, client.NewMessage("halves", []byte("h1")), checker)
			must(t, err)
			send("timers", "t1", client.WithDelay(2*time.Second))

			p.switchRoles(way)

			awaitMaster(t, c, p.master, topics...)
			send("orders", "o3")
			awaitBodies(t, c, "orders", "o1", "o2", "o3")
			if offset, _, err := c.CommittedOffset(ctx, "readers", orders); err != nil || offset != 1 {
				t.Errorf("the group's offset is %d, want 1: %v", offset, err)
			}
			if _, err := c.Pull(ctx, client.PullRequest{Group: "disabled", Queue: orders}); err == nil || !strings.Contains(err.Error(), "disabled") {
				t.Errorf("pull of a group that may not consume: %v", err)
			}
			expectUser(t, c, p.master.Addr(node.Broker), "alice")
			forward(restoredEdge)
			awaitBodies(t, c, "demo", "e1", "e2")

			decided.Store(true)
			send("pops", "p2")
			expectPopped(t, popper, "p2")
			must(t, popper.ChangeInvisibleTime(ctx, inFlight, time.Second))
			expectPopped(t, popper, "p1")
			awaitBodies(t, c, "halves", "h1")
			awaitBodies(t, c, "timers", "t1")

			p.master.expectControl("GET", "/readyz", http.StatusOK)
			p.master.expectControl("GET", "/metrics", http.StatusOK, "sluice_ready 1", "sluice_replica_master 1", "sluice_replica_term 2", "sluice_replica_in_sync_replicas 2")
			p.slave.expectControl("GET", "/readyz", http.StatusServiceUnavailable, "is a slave")
			p.slave.expectControl("GET", "/metrics", http.StatusOK, "sluice_ready 0", "sluice_replica_master 0", "sluice_replica_in_sync 1")
		})
	}
}

func TestUsersFollowTheMaster(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
	p := newPair(t, network, "broker", "access.authentication=true")
	p.master.set("access.admin={user: root, password: first-secret}")
	p.slave.set("access.admin={user: operator, password: second-secret}")
	p.start()
	as := func(user, password string) *client.Client {
		return connect(t, client.Options{Network: network, AccessKey: user, SecretKey: password})
	}
	root, operator, alice := as("root", "first-secret"), as("operator", "second-secret"), as("alice", "alice-secret")
	signIn := func(c *client.Client, m *member) error {
		_, err := admin.RuntimeInfo(t.Context(), c, m.Addr(node.Broker))
		return err
	}

	must(t, signIn(operator, p.slave))
	if signIn(operator, p.master) == nil || signIn(alice, p.slave) == nil {
		t.Error("an unknown user got in")
	}
	must(t, createUser(t, root, p.master.Addr(node.Broker), "alice"))
	eventually(t, func() error { return signIn(alice, p.slave) })
	if err := createUser(t, operator, p.slave.Addr(node.Broker), "bob"); err == nil {
		t.Error("the slave created a user")
	}
	for _, m := range []*member{p.master, p.slave} {
		info, err := os.Stat(filepath.Join(node.StoreDir(m.Config(), "broker"), "config", "access.json"))
		must(t, err)
		if info.Mode().Perm() != 0o600 {
			t.Errorf("the users of the %s have mode %v", m.role, info.Mode())
		}
	}

	p.switchRoles(handOver)
	must(t, createUser(t, operator, p.master.Addr(node.Broker), "bob"))
	eventually(t, func() error { return signIn(as("bob", "bob-secret"), p.slave) })
	must(t, errors.Join(signIn(root, p.slave), signIn(alice, p.master)))
}

func TestMismatchedSettingsStopTheSlave(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct{ store, key, master, slave string }{
		{"broker", "broker.light_queues", "false", "true"},
		{"broker", "broker.store.record_crc", "true", "false"},
		{"broker", "broker.delay_levels", "1s 2s", "1s 3s"},
		{"sidecar", "sidecar.edge_id", "shop-1", "shop-2"},
	} {
		t.Run(tt.key, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, memnet.New(), tt.store)
			p.master.set(tt.key + "=" + tt.master)
			p.slave.set(tt.key + "=" + tt.slave)
			p.master.start()
			p.slave.master = p.master.Addr(node.Replication)
			p.slave.start()
			p.slave.await(replica.Stopped)
			p.slave.expectControl("GET", "/readyz", http.StatusServiceUnavailable, tt.key, tt.master, tt.slave)
		})
	}
}
