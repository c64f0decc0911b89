package corehttp_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// addAlice lets alice use the topic t and the group g at some brokers. networks is a JSON list for the topic's rule.
func (c *core) addAlice(networks string, brokers ...string) {
	c.t.Helper()
	c.manage(protocol.AuthCreateUser, &protocol.UserRequest{Username: "alice"}, `{"password":"secret"}`, brokers...)
	c.manage(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:alice"}, `{"subject":"User:alice","policies":[{"entries":[
		{"resource":"Topic:t","actions":["Pub","Sub"],"decision":"Allow","sourceIps":`+networks+`},
		{"resource":"Group:g","actions":["Sub"],"decision":"Allow"}]}]}`, brokers...)
}

func (s *stream) wantError(text string) {
	s.t.Helper()
	if got := s.read(); len(got) != 2 || got[0] != "end" || !strings.Contains(got[1], text) {
		s.t.Fatalf("the stream has %q, want an error with %q", got, text)
	}
}

func TestUsersAndRulesApply(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		c.addAlice("[]", brokerA)
		alice := c.login("alice", "secret", "127.0.0.1", nil)
		c.login("", "", "127.0.0.1", nil).post(hostA+messages, "x").want(http.StatusUnauthorized)
		c.login("alice", "wrong", "127.0.0.1", nil).post(hostA+messages, "x").want(http.StatusForbidden, "alice")
		alice.post(hostA+"/v1/topics/private/messages", "x").want(http.StatusForbidden, "Topic:private")
		alice.request(http.MethodGet, hostA+"/v1/topics/private/events", "").want(http.StatusForbidden, "Topic:private")
		alice.request(http.MethodGet, hostA+events+"?group=others", "").want(http.StatusForbidden, "Group:others")
		alice.post(hostA+"/v1/topics/t/groups/others/position", "~0").want(http.StatusForbidden, "Group:others")
		alice.post(hostA+messages+"?ordering_key=1", "x").want(http.StatusForbidden, "alice") // broker-b decides for itself
		alice.open(hostA + events + "?from=first").wantError("alice")

		c.addAlice("[]", brokerB)
		alice.sendTo("broker-b", "b")
		for _, u := range []user{alice, c.user} { // each user has their own keys
			u.post(hostA+messages+"?ordering_key=0", u.name, "Idempotency-Key: k").want(http.StatusOK)
		}
		groupless, member := alice.open(hostA+events+"?from=first"), alice.open(hostB+events+"?group=g")
		groupless.want("alice", "b", "root")
		alice.post(hostA+positionOfG, member.want("alice", "b", "root").id).want(http.StatusNoContent)

		c.manage(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "alice"}, `{"password":"new"}`, brokerB)
		c.sendTo("broker-b", "after")
		groupless.wantError("alice") // only the broker knows, and not the stream's host
		member.wantError("alice")

		c.createTopic("t", 1, brokerA)
		c.b.Stop()
		idle := alice.open(hostA + events).want()
		c.manage(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "alice"}, "", brokerA)
		time.Sleep(15 * time.Second)
		idle.wantError("alice")
	})
}

func TestEveryBrokerSeesTheAddressOfATLSClient(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		cert, key := fixture.NamedCertificate(t, "core.example")
		pem, err := os.ReadFile(cert)
		fixture.Must(t, err)
		config := &tls.Config{ServerName: "core.example", RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(pem)
		c.b.Stop()
		c.start(c.dirB, "roles=broker", "broker.name=broker-b", "broker.listen="+brokerB, "http.listen=0.0.0.0:9891", "broker.tls.cert="+cert, "broker.tls.key="+key)
		c.createTopic("t", 1, brokerA, brokerB)
		c.addAlice(`["10.1.0.0/16","127.0.0.1"]`, brokerA)
		c.addAlice(`["10.0.0.0/8"]`, brokerB)
		const url = "https://127.0.0.1:9891" + messages + "?ordering_key="
		c.login("alice", "secret", "10.1.2.3", config).post(url+"0", "x").want(http.StatusOK, "broker-a")
		c.login("alice", "secret", "10.2.2.3", config).post(url+"0", "x").want(http.StatusForbidden, "10.2.2.3")
		c.login("alice", "secret", "10.2.2.3", config).post(url+"1", "x").want(http.StatusOK, "broker-b")
		c.login("alice", "secret", "10.1.2.3", nil).post(hostB+messages, "x").want(http.StatusBadRequest, "HTTPS")
		c.login("alice", "secret", "10.1.2.3", nil).post(hostA+messages, "x").want(http.StatusForbidden, "needs TLS")
	})
}
