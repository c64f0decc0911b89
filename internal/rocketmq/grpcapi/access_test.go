package grpcapi_test

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

var secured = []string{"access.authentication=true", "access.authorization=true", "access.admin={user: root, password: root-secret}"}

// manage sends an operator's request with a JSON body to some servers.
func manage[Body any](c *cluster, code protocol.RequestCode, h protocol.Header, body Body, servers ...string) {
	c.t.Helper()
	data, err := protocol.Marshal(body)
	must(c.t, err)
	for _, address := range servers {
		_, err = c.sdk().CallOK(c.t.Context(), address, protocol.NewRequest(code, h, data))
		must(c.t, err)
	}
}

// addAlice lets alice use the topic t and the group g from some networks, or from everywhere.
func (c *cluster) addAlice(server string, networks ...string) {
	c.t.Helper()
	manage(c, protocol.AuthCreateUser, &protocol.UserRequest{Username: "alice"}, protocol.UserInfo{Password: "secret"}, server)
	manage(c, protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:alice"}, protocol.ACLInfo{
		Subject: "User:alice", Policies: []protocol.PolicyInfo{{Entries: []protocol.PolicyEntryInfo{
			{Resource: "Topic:t", Actions: []string{"Pub", "Sub"}, Decision: "Allow", SourceIPs: networks},
			{Resource: "Group:g", Actions: []string{"Sub"}, Decision: "Allow"},
		}}},
	}, server)
}

func TestUsersAndRulesApply(t *testing.T) {
	fixture.Slow(t)
	test := func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "FIFO")
		c.addAlice(c.engine())
		m := inGroup(grpctest.NewMessage("t", "body"), "key")
		expectStatus(t, c.Send(m).Status, rmqv2.Code_UNAUTHORIZED, "must be signed")
		expectStatus(t, c.SignIn("alice", "wrong").Send(m).Status, rmqv2.Code_UNAUTHORIZED, "alice")
		expectStatus(t, c.SignIn("nobody", "").Send(m).Status, rmqv2.Code_UNAUTHORIZED, "nobody")
		expectStatus(t, (<-c.Telemetry(t.Context(), producerSettings("t"))).Status, rmqv2.Code_UNAUTHORIZED)

		c.SignIn("alice", "secret")
		c.send(m)
		expectStatus(t, c.Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE)
		expectStatus(t, c.Send(grpctest.NewMessage("private", "body")).Status, rmqv2.Code_UNAUTHORIZED, "Topic:private")
		status, _ := c.Receive(t.Context(), grpctest.NewReceive("t", "others"))
		expectStatus(t, status, rmqv2.Code_UNAUTHORIZED, "Group:others")
		expectStatus(t, (<-c.Telemetry(t.Context(), consumerSettings("t", "g", nil))).Status, rmqv2.Code_OK)
		expectStatus(t, c.Ack("g", c.expect(grpctest.NewReceive("t", "g"), "body")...), rmqv2.Code_OK)

		// A client id is no credential, and an open session is none either.
		expectStatus(t, c.SignIn("alice", "wrong").Send(m).Status, rmqv2.Code_UNAUTHORIZED)
		manage(c, protocol.AuthUpdateUser, &protocol.UserRequest{Username: "alice"}, protocol.UserInfo{Password: "new", OldPassword: true}, c.engine())
		expectStatus(t, c.SignIn("alice", "secret").Send(m).Status, rmqv2.Code_OK)
		manage(c, protocol.AuthUpdateUser, &protocol.UserRequest{Username: "alice"}, protocol.UserInfo{Password: "new"}, c.engine())
		expectStatus(t, c.Send(m).Status, rmqv2.Code_UNAUTHORIZED)
		expectStatus(t, c.SignIn("alice", "new").Send(m).Status, rmqv2.Code_OK)
	}
	t.Run("broker", func(t *testing.T) { run(t, test, secured...) })
	t.Run("sidecar", func(t *testing.T) { run(t, test, append([]string{"roles=sidecar"}, secured...)...) })
}

func TestUsersOfTheSidecarsInputApply(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		expectStatus(t, c.Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_UNAUTHORIZED)
		expectStatus(t, c.SignIn("meter", "wrong").Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_UNAUTHORIZED)
		c.SignIn("meter", "secret")
		c.send(grpctest.NewMessage("t", "body"))
		c.expect(grpctest.NewReceive("t", "g"), "body")
	}, "roles=sidecar", "sidecar.inputs.rocketmq.users=[{user: meter, password: secret}]")
}

func TestEveryBrokerSeesTheClientsAddress(t *testing.T) {
	fixture.Slow(t)
	for name, server := range map[string]string{"this node": brokerA, "another": brokerB} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				c.startBrokerB(secured...)
				c.createTopic("t", 1, "", server)
				if c.addAlice(server, "10.1.0.0/16", "127.0.0.1"); server != brokerA {
					c.addAlice(brokerA)
				}
				from := func(host string) *rmqv2.Status {
					return grpctest.New(t, func(ctx context.Context, address string) (net.Conn, error) {
						return c.network.DialFrom(ctx, netip.MustParseAddr(host), address)
					}, endpoint, nil).SignIn("alice", "secret").Send(grpctest.NewMessage("t", "body")).Status
				}
				expectStatus(t, from("10.1.2.3"), rmqv2.Code_OK)
				expectStatus(t, from("10.2.2.3"), rmqv2.Code_UNAUTHORIZED, "10.2.2.3")
			}, secured...)
		})
	}
}

func TestSecuredEndpointIsNoWayToOpenServers(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.start("roles=namesrv")
		c.startBrokerB()
		c.createTopic("t", 1, "", brokerB)
		expectStatus(t, c.Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_UNAUTHORIZED)
		expectStatus(t, c.SignIn("root", "root-secret").Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_OK)
	}, append([]string{"roles=broker"}, secured...)...)
}
