package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

const withRules = "access={authentication: true, authorization: true, admin: {user: root, password: secret}}"

// signedClient returns a client for calls to addr that, unlike connect, sends no request of its own. An empty user does not sign.
func signedClient(t *testing.T, network sockets.Network, addr, user, password string) *client.Client {
	c, err := client.New(client.Options{
		Network: network, NameServers: []string{addr}, AccessKey: user, SecretKey: password, CallTimeout: longWait, Logger: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	done := make(chan error, 1)
	go func() { done <- c.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-done) })
	return c
}

// addUser creates a user with the password "secret", who may do one action on one resource.
func addUser(t *testing.T, root *client.Client, addr, name, resource, action string) {
	t.Helper()
	user, err := protocol.Marshal(protocol.UserInfo{Password: "secret", UserType: "Normal"})
	must(t, err)
	acl, err := protocol.Marshal(protocol.ACLInfo{Subject: "User:" + name, Policies: []protocol.PolicyInfo{{
		PolicyType: "Custom", Entries: []protocol.PolicyEntryInfo{{Resource: resource, Actions: []string{action}, Decision: "Allow"}},
	}}})
	must(t, err)
	_, err = root.CallOK(t.Context(), addr, protocol.NewRequest(protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, user))
	must(t, err)
	_, err = root.CallOK(t.Context(), addr, protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:" + name}, acl))
	must(t, err)
}

func TestMetricsNeedTheRightToReadTheCluster(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		admin := adminClient{t: t, network: memnet.New(), addr: adminAddr, from: "192.0.2.7"}
		addr := nodetest.Start(t, admin.network, t.TempDir(), adminListen, "roles=namesrv,broker", withRules).Addr(node.Broker)
		root := signedClient(t, admin.network, addr, "root", "secret")
		addUser(t, root, addr, "edge", "Topic:demo", "Pub")
		addUser(t, root, addr, "prometheus", "Cluster:DefaultCluster", "Get")
		for user, want := range map[string]int{"edge": http.StatusForbidden, "prometheus": http.StatusOK} {
			admin.prepare = func(r *http.Request) { r.SetBasicAuth(user, "secret") }
			admin.expect("/metrics", want)
			admin.expect("/v1/status", want)
			if body := admin.expect("/healthz", http.StatusOK); (body != "") != (want == http.StatusOK) {
				t.Errorf("/healthz for %s: %q", user, body)
			}
		}
	})
}

func TestEachDenialOfTheRocketMQInputCountsOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		admin := adminClient{t: t, network: memnet.New(), addr: adminAddr}
		addr := nodetest.Start(t, admin.network, t.TempDir(), adminListen, "roles=sidecar", withRules,
			"sidecar.inputs.rocketmq.users=[{user: root}, {user: pump}]").Addr(node.SidecarRocketMQ)
		root := signedClient(t, admin.network, addr, "root", "secret")
		addUser(t, root, addr, "pump", "Topic:demo", "Pub")
		addUser(t, root, addr, "unlisted", "Topic:demo", "Pub")
		must(t, storeMessage(t.Context(), signedClient(t, admin.network, addr, "pump", "secret"), addr, "demo"))
		for i, c := range []struct{ user, password, topic, reason string }{
			{"", "", "demo", ""},
			{"pump", "wrong", "demo", "signature"},
			{"pump", "secret", "other", "permission"},
			{"unlisted", "secret", "demo", "needs a login"},
		} {
			err := storeMessage(t.Context(), signedClient(t, admin.network, addr, c.user, c.password), addr, c.topic)
			if err == nil || !strings.Contains(err.Error(), c.reason) {
				t.Errorf("%+v: %v", c, err)
			}
			admin.expect("/metrics", http.StatusOK, fmt.Sprintf("sluice_door_denied_requests_total{door=\"rocketmq\"} %d\n", i+1))
		}
	})
}

func TestAdminListenerWithTLS(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		cert, key := fixture.Certificate(t)
		n := nodetest.Start(t, network, t.TempDir(), adminListen, "roles=namesrv", fmt.Sprintf("admin.tls={cert: %q, key: %q}", cert, key))
		pem, err := os.ReadFile(cert)
		must(t, err)
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(pem)
		transport := &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true, TLSClientConfig: config}
		for url, want := range map[string]int{
			n.ConsoleURL(): http.StatusOK, "https://" + adminAddr + "/metrics": http.StatusOK, "http://" + adminAddr + "/metrics": http.StatusBadRequest,
		} {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
			must(t, err)
			response, err := transport.RoundTrip(request)
			must(t, err)
			must(t, response.Body.Close())
			if response.StatusCode != want {
				t.Errorf("%s: status %d, want %d", url, response.StatusCode, want)
			}
		}
	})
}

// The admin listener stops together with the stores, so a scrape can outlast them.
func TestAScrapeAfterTheStopOpensNoFile(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network, dir := memnet.New(), t.TempDir()
		n := nodetest.Start(t, network, dir, upstreamKey+"namesrv=127.0.0.1:1")
		post(t, network, n, "waits")
		must(t, storeMessage(t.Context(), connect(t, client.Options{Network: network}), n.Addr(node.Broker), "demo"))
		must(t, n.Broker().Offsets().Commit(offsets.Committer{}, "demo", "g", 0, 0))
		time.Sleep(time.Second)
		n.Stop()
		w := httptest.NewRecorder()
		n.ControlHandler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", http.NoBody))
		expectResponse(t, "/metrics", w.Code, w.Body.String(), http.StatusOK, []string{"sluice_build_info"})
		expectNoOpenFiles(t, dir)
	})
}
