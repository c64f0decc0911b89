package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol"
)

func codes(r *monitor.Report) string {
	var all []string
	for _, p := range r.Health {
		all = append(all, p.Code)
	}
	return strings.Join(all, " ")
}

func askControl(n *nodetest.Node, method, path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	n.ControlHandler().ServeHTTP(response, httptest.NewRequest(method, path, http.NoBody))
	return response
}

// expectProblems checks that after some virtual time a node is ready, and has exactly the problems with these codes.
func expectProblems(t *testing.T, n *nodetest.Node, after time.Duration, want, reason string) {
	t.Helper()
	synctest.Sleep(after)
	var r monitor.Report
	must(t, json.Unmarshal(askControl(n, http.MethodGet, "/v1/status").Body.Bytes(), &r))
	if codes(&r) != want || (r.Status == "ok") != (want == "") || !strings.Contains(r.Reason, reason) {
		t.Fatalf("%s with %q: %q; want %q with %q", r.Status, codes(&r), r.Problems, want, reason)
	}
	metrics := askControl(n, http.MethodGet, "/metrics").Body.String()
	if strings.Contains(metrics, `sluice_problems{code="`+want) != (want != "") || askControl(n, http.MethodGet, "/readyz").Code != http.StatusOK {
		t.Fatalf("with %q it is not ready, or has the metrics\n%s", want, metrics)
	}
}

func startEdgeAs(t *testing.T, network *memnet.Network, user, password string) *nodetest.Node {
	return nodetest.Start(t, network, t.TempDir(), "roles=sidecar", upstreamKey+"access_key="+user, upstreamKey+"secret_key="+password)
}

func TestAnIdleEdgeIsOKOnlyWhileItsUpstreamAcceptsIt(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		edge := startEdgeAs(t, network, "edge", "secret")
		expectProblems(t, edge, 0, "upstream-offline", "refused")
		core := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", withRules)
		expectProblems(t, edge, time.Second, "upstream-offline", "the signature does not fit")

		addr := core.Addr(node.Broker)
		addUser(t, signedClient(t, network, addr, "root", "secret"), addr, "edge", "Topic:SLUICE_GAPS", "Pub")
		expectProblems(t, edge, 3*time.Second, "", "")
		if edges := core.Broker().Edges().List(); len(edges) != 1 || edges[0].Status != "ok" {
			t.Errorf("the core lists %+v", edges)
		}
		core.Stop()
		expectProblems(t, edge, 70*time.Second, "upstream-offline", "refused")
	})
}

func TestARejectedEdgeReportIsAProblem(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		core := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", withRules)
		addr := core.Addr(node.Broker)
		root := signedClient(t, network, addr, "root", "secret")
		addUser(t, root, addr, "edge", "Topic:demo", "Pub")
		must(t, storeMessage(t.Context(), root, addr, "demo"))
		time.Sleep(time.Second)
		edge := startEdgeAs(t, network, "edge", "secret")
		expectProblems(t, edge, 0, "", "")
		expectProblems(t, edge, 3*time.Second, "edge-report-rejected", "Topic:SLUICE_GAPS")
		post(t, network, edge, "now it knows a topic that it may send to")
		expectProblems(t, edge, time.Second, "", "")
		expectProblems(t, edge, 2*time.Minute, "", "")
		if edges := core.Broker().Edges().List(); len(edges) != 1 || edges[0].Figures == nil || edges[0].Status != "ok" {
			t.Errorf("the core lists %+v", edges)
		}
	})
}

func TestAnUpstreamNeedsAReachableBroker(t *testing.T) {
	fixture.Slow(t)
	for setting, reason := range map[string]string{"roles=namesrv": "no master broker", "broker.advertise=127.0.0.1:9": "broker 127.0.0.1:9"} {
		fixture.Bubble(t, func(t *testing.T) {
			network := memnet.New()
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", setting)
			expectProblems(t, nodetest.Start(t, network, t.TempDir(), "roles=sidecar"), time.Second, "upstream-offline", reason)
		})
	}
}

func TestAnIdleEdgeChecksItsNATSServer(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct{ settings, want, reason string }{
		{"password: wrong, create_stream: true", "upstream-offline", "uthorization"},
		{"password: secret, create_stream: false", "upstream-offline", "stream EDGE does not exist"},
		{"password: secret, create_stream: true", "", ""},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			network := memnet.New()
			hub := natstest.Start(t, network, &server.Options{JetStream: true, Username: "edge", Password: "secret"})
			edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar",
				fmt.Sprintf("sidecar.upstreams={core: {kind: nats, url: %q, stream: EDGE, user: edge, %s}}", hub.URL(), tt.settings))
			expectProblems(t, edge, time.Second, tt.want, tt.reason)
		})
	}
}

func TestABrokerIsOKOnlyWhileItsNameServerAcceptsIt(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		broker := nodetest.Start(t, network, t.TempDir(), "roles=broker", withRules)
		expectProblems(t, broker, 0, "namesrv-unreachable", namesrvAddr)
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv", withRules)
		expectProblems(t, broker, time.Second, "", "")
	})
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv", withRules, "access.admin.password=other")
		expectProblems(t, nodetest.Start(t, network, t.TempDir(), "roles=broker", withRules), time.Second, "namesrv-rejects", "the signature does not fit")
	})
	fixture.Bubble(t, func(t *testing.T) { // a changed password is no cause
		network := memnet.New()
		core := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", withRules)
		expectProblems(t, core, 0, "", "")
		user, err := protocol.Marshal(protocol.UserInfo{Password: "another"})
		must(t, err)
		addr := core.Addr(node.Broker)
		_, err = signedClient(t, network, addr, "root", "secret").CallOK(t.Context(), addr,
			protocol.NewRequest(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "root"}, user))
		must(t, err)
		expectProblems(t, core, 31*time.Second, "", "")
	})
}

func TestAListenersCertificateIsCheckedAsTimePasses(t *testing.T) {
	var cert, key string
	fixture.Bubble(t, func(*testing.T) {
		time.Sleep(2 * time.Hour)
		cert, key = fixture.Certificate(t) // valid from the first to the third hour of any bubble
	})
	for roles, listener := range map[string]string{"namesrv": "namesrv.tls", "sidecar,broker,namesrv": "sidecar.inputs.http.tls"} {
		fixture.Bubble(t, func(t *testing.T) {
			n := nodetest.Start(t, memnet.New(), t.TempDir(), "roles="+roles, fmt.Sprintf("%s={cert: %q, key: %q}", listener, cert, key))
			expectProblems(t, n, time.Second, "certificate-invalid", "not valid before 2056-01-01T01:00:00Z")
			if n.Sidecar() != nil {
				if r := n.Sidecar().Status(); len(r.Health) != 1 {
					t.Errorf("the HTTP input reports %q", r.Problems)
				}
				return
			}
			expectProblems(t, n, 159*time.Minute, "", "")
			expectProblems(t, n, 2*time.Minute, "certificate-expiring", "expires at 2056-01-01T03:00:00Z")
			expectProblems(t, n, 20*time.Minute, "certificate-invalid", "expired at")
		})
	}
}

func TestFilesThatWouldFailAStartAreProblems(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		cert, key := fixture.Certificate(t)
		o := nodetest.Options(memnet.New(), t.TempDir(), "roles=namesrv", fmt.Sprintf("namesrv.tls={cert: %q, key: %q}", cert, key))
		o.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
		fixture.WriteFile(t, o.Loader.File, "log: {level: info}\n")
		n := nodetest.StartWith(t, o)
		reload := func(file, text, want, reason string) {
			t.Helper()
			fixture.WriteFile(t, file, text)
			_, _ = n.Reload(t.Context()) // the status has the outcome
			expectProblems(t, n, 0, want, reason)
		}
		reload(o.Loader.File, "lgo: {level: info}\n", "config-not-in-force", "lgo")
		reload(o.Loader.File, "log: {level: info}\n", "", "")
		fixture.WriteFile(t, key, "not a key")
		reload(o.Loader.File, "log: {level: warn}\n", "certificate-unreadable", key)
	})
}

func TestMissingSecretIsListedBesideARejectedFile(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		secret := filepath.Join(t.TempDir(), "secret")
		fixture.WriteFile(t, secret, "a-long-password")
		o := nodetest.Options(memnet.New(), t.TempDir(), "roles=namesrv")
		o.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
		fixture.WriteFile(t, o.Loader.File, fmt.Sprintf("access: {admin: {user: admin, password_file: %q}}\n", secret))
		n := nodetest.StartWith(t, o)
		fixture.WriteFile(t, o.Loader.File, "lgo: {level: info}\n")
		must(t, os.Remove(secret))
		_, _ = n.Reload(t.Context()) // the status has the outcome
		time.Sleep(time.Minute)
		report := askControl(n, http.MethodGet, "/v1/status").Body.String()
		if !strings.Contains(report, "lgo") || !strings.Contains(report, "a secret cannot be loaded") {
			t.Errorf("the status lacks one of the two problems: %s", report)
		}
	})
}

func TestPaddedSecretIsANoticeUntilItsFileIsCorrected(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		secret := filepath.Join(t.TempDir(), "secret")
		fixture.WriteFile(t, secret, "a-long-password \n")
		n := nodetest.Start(t, memnet.New(), t.TempDir(), "roles=namesrv", fmt.Sprintf("access.admin={user: admin, password_file: %q}", secret))
		report := askControl(n, http.MethodGet, "/v1/status").Body.String()
		if !strings.Contains(report, `"secret-padded"`) || !strings.Contains(report, `"status":"ok"`) || strings.Contains(report, "a-long-password") {
			t.Errorf("want a notice without the secret: %s", report)
		}
		fixture.WriteFile(t, secret, "a-long-password\n")
		_, err := n.Reload(t.Context())
		must(t, err)
		time.Sleep(time.Minute)
		if report = askControl(n, http.MethodGet, "/v1/status").Body.String(); strings.Contains(report, "secret-padded") {
			t.Errorf("the notice has outlasted its cause: %s", report)
		}
	})
}

// garble overwrites a state file of a stopped store, and its backup and journal.
func garble(t *testing.T, path string) {
	files, err := filepath.Glob(path + "*")
	must(t, err)
	for _, file := range append(files, path) {
		fixture.WriteFile(t, file, "garbage")
	}
}

func TestALostStateFileIsAProblemUntilItIsDismissed(t *testing.T) {
	fixture.Slow(t)
	for _, role := range []string{"broker", "sidecar"} {
		fixture.Bubble(t, func(t *testing.T) {
			const file = "config/consumerOffset.json"
			network, dir := memnet.New(), t.TempDir()
			nodetest.Start(t, network, dir).Stop()
			garble(t, filepath.Join(dir, role, file))
			n := nodetest.Start(t, network, dir)
			expectProblems(t, n, time.Second, "state-lost", map[string]string{"broker": "broker: "}[role]+"cannot recover "+file)
			if r := askControl(n, http.MethodPost, monitor.DismissRoute+"?subject=other"); r.Code != http.StatusBadRequest {
				t.Errorf("an unknown subject: %d %s", r.Code, r.Body)
			}
			if r := askControl(n, http.MethodPost, monitor.DismissRoute+"?subject="+file); !strings.Contains(r.Body.String(), `"dismissed":[{"code":"state-lost"`) {
				t.Errorf("%d %s", r.Code, r.Body)
			}
			expectProblems(t, n, 0, "", "")
		})
	}
}

func TestALostStoreOrNameServerFileIsAProblem(t *testing.T) {
	fixture.Slow(t)
	for _, lost := range []string{"broker", "sidecar", "namesrv/access.json"} {
		fixture.Bubble(t, func(t *testing.T) {
			network, dir, settings := memnet.New(), t.TempDir(), []string{"roles=namesrv", withRules}
			if !strings.HasPrefix(lost, "namesrv") {
				settings = nil
			}
			nodetest.Start(t, network, dir, settings...).Stop()
			must(t, os.RemoveAll(filepath.Join(dir, lost)))
			for range 2 {
				n := nodetest.Start(t, network, dir, settings...)
				expectProblems(t, n, time.Second, "state-lost", "cannot recover "+filepath.Base(lost))
				n.Stop()
			}
		})
	}
}

func TestASlaveReportsTheLossesOfItsStore(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for _, store := range []string{"broker", "sidecar"} {
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
		p := newPair(t, network, store).start()
		p.slave.Stop()
		garble(t, filepath.Join(node.StoreDir(p.slave.Config(), store), "problems.json"))
		p.slave.start()
		p.settle()
		p.slave.awaitControl("/v1/status", `{"status":"degraded"`, `"code":"state-lost"`, `"code":"standby"`)
		if r := askControl(p.slave.Node, http.MethodPost, monitor.DismissRoute); !strings.Contains(r.Body.String(), `"code":"state-lost"`) {
			t.Errorf("%d %s", r.Code, r.Body)
		}
		p.slave.awaitControl("/v1/status", `{"status":"standby"`)
	}
}

func TestAKeyThatNeedsARestartGetsNoAdviceToReload(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		o := nodetest.Options(memnet.New(), t.TempDir(), "roles=namesrv")
		o.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
		fixture.WriteFile(t, o.Loader.File, "log: {level: info}\n")
		n := nodetest.StartWith(t, o)
		fixture.WriteFile(t, o.Loader.File, "namesrv: {broker_timeout: 7m}\n")
		_, _ = n.Reload(t.Context()) // the status has the outcome
		report := askControl(n, http.MethodGet, "/v1/status").Body.String()
		if !strings.Contains(report, `"fix":"Restart`) || strings.Contains(report, "sluice reload") {
			t.Errorf("got %s", report)
		}
	})
}

func TestTheStatusTellsAUsersDataFromTheSystems(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		n := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
		c := signedClient(t, network, n.Addr(node.Broker), "", "")
		must(t, storeMessage(t.Context(), c, n.Addr(node.Broker), "demo"))
		time.Sleep(time.Minute)
		var r monitor.Report
		must(t, json.Unmarshal(askControl(n, http.MethodGet, "/v1/status").Body.Bytes(), &r))
		b := r.Broker
		if b.Topics-b.SystemTopics != 1 || b.Groups != b.SystemGroups || r.Namesrv.Topics-r.Namesrv.SystemTopics != 1 {
			t.Errorf("want one topic and no group, got %+v and %+v", b.Totals, r.Namesrv)
		}
		if b.Spool.Bytes-b.Spool.ReservedBytes != b.BytesIn {
			t.Errorf("want %d bytes of messages, got %+v", b.BytesIn, b.Spool)
		}
	})
}
