package node_test

import (
	"context"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// sourcedNetwork makes its connections from one address.
type sourcedNetwork struct {
	*memnet.Network
	source string
}

func (n sourcedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.DialFrom(ctx, netip.MustParseAddr(n.source), address)
}

// javaSend returns a send to queue 0 of the topic orders, as Apache's Java client makes it.
func javaSend(body string) *protocol.Command {
	req := protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("shop"), Topic: []byte("orders"), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 1,
	}, []byte(body))
	req.Language = protocol.LanguageJava
	return req
}

func TestFormerMasterRelaysSendsInOrder(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
		p := newPair(t, network, "broker").start()
		c := connect(t, client.Options{Network: network})
		must(t, admin.CreateTopic(t.Context(), c, p.master.Addr(node.Broker), oneQueue("orders")))
		var sent []string
		for range 2 {
			p.switchRoles(handOver)
			const count = 16
			results := make(chan error, count)
			for range count {
				sent = append(sent, strconv.Itoa(len(sent)))
				c.Remote().CallAsync(t.Context(), p.slave.Addr(node.Broker), javaSend(sent[len(sent)-1]), func(resp *protocol.Command, err error) {
					if err == nil {
						err = resp.Err()
					}
					results <- err
				})
			}
			for range count {
				must(t, <-results)
			}
		}
		awaitBodies(t, c, "orders", sent...)

		p.master.Stop()
		synctest.Wait()
		late := make(chan error)
		go func() {
			_, err := c.CallOK(t.Context(), p.slave.Addr(node.Broker), javaSend("waits for the master"))
			late <- err
		}()
		synctest.Wait()
		p.master.set("broker.listen=" + p.master.Addr(node.Broker))
		p.master.start()
		must(t, <-late)

		p.master.Stop()
		synctest.Wait()
		resp, err := c.Call(t.Context(), p.slave.Addr(node.Broker), javaSend("rejected"))
		if err != nil || resp.ResponseCode() != protocol.ServiceNotAvailable {
			t.Errorf("without a master: %+v, %v", resp, err)
		}
	})
}

func TestFormerSidecarMasterRelaysUntilRoutesAreRefreshed(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		p := newPair(t, network, "sidecar").start()
		for i := range 2 {
			p.switchRoles(handOver)
			synctest.Wait()
			former := p.slave.Addr(node.SidecarRocketMQ)
			c := connect(t, client.Options{Network: network, NameServers: []string{former, p.master.Addr(node.SidecarRocketMQ)}})
			_, err := c.CallOK(t.Context(), former, javaSend(strconv.Itoa(i)))
			must(t, err)
			awaitBodies(t, c, "orders", []string{"0", "1"}[:i+1]...)

			lookup := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "orders"}, nil)
			lookup.Language = protocol.LanguageJava
			route, err := c.CallOK(t.Context(), former, lookup)
			if must(t, err); !strings.Contains(string(route.Body), p.master.Addr(node.SidecarRocketMQ)) {
				t.Errorf("the route does not lead to the master: %s", route.Body)
			}

			own := javaSend("from the SDK")
			own.Language = protocol.LanguageGo
			if resp, err := c.Call(t.Context(), former, own); err != nil || resp.ResponseCode() != protocol.ServiceNotAvailable {
				t.Errorf("a send of the SDK: %+v, %v", resp, err)
			}
		}
		time.Sleep(time.Minute)
		if conn, err := network.Dial(t.Context(), p.slave.Addr(node.SidecarRocketMQ)); err == nil {
			_ = conn.Close()
			t.Error("the slave's port is still open")
		}
	})
}

func TestRelayedClientHasItsOwnRights(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, secret := memnet.New(), filepath.Join(t.TempDir(), "peer.key")
		fixture.WriteFile(t, secret, strings.Repeat("s", 32))
		p := newPair(t, network, "broker", "broker.namesrv=[]",
			"access={authentication: true, authorization: true, admin: {user: root, password: secret}}", "access.peer_secret_file="+secret)
		p.slave.options.Network = sourcedNetwork{network, "192.0.2.2"}
		p.start()
		master, slave := p.master.Addr(node.Broker), p.slave.Addr(node.Broker)
		root := signedClient(t, network, master, "root", "secret")
		must(t, admin.CreateTopic(t.Context(), root, master, oneQueue("orders")))
		addUser(t, root, master, "alice", "Topic:other", "Pub")
		acl, err := protocol.Marshal(protocol.ACLInfo{Subject: "User:alice", Policies: []protocol.PolicyInfo{{Entries: []protocol.PolicyEntryInfo{
			{Resource: "Topic:orders", Actions: []string{"Pub"}, Decision: "Allow", SourceIPs: []string{"127.0.0.1", "192.0.2.7"}},
		}}}})
		must(t, err)
		_, err = root.CallOK(t.Context(), master, protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:alice"}, acl))
		must(t, err)
		synctest.Wait()

		for _, tt := range []struct{ source, password, want string }{
			{"192.0.2.7", "secret", ""},
			{"192.0.2.7", "wrong", "signature"},
			{"192.0.2.8", "secret", "from 192.0.2.8"},
			{"127.0.0.1", "secret", "from 192.0.2.2"},
		} {
			c := signedClient(t, sourcedNetwork{network, tt.source}, slave, "alice", tt.password)
			_, err := c.CallOK(t.Context(), slave, javaSend("x"))
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%+v: %v", tt, err)
			}
		}
	})
}
