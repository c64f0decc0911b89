package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

const (
	adminAddr   = "127.0.0.1:9880"
	adminListen = "admin.listen=" + adminAddr
)

// An adminClient makes requests to an admin listener.
type adminClient struct {
	t       *testing.T
	network *memnet.Network
	addr    string
	from    string // an IP address; empty: this host
	prepare func(*http.Request)
}

func (c adminClient) do(method, path string) (status int, body string) {
	c.t.Helper()
	transport := &http.Transport{DialContext: c.network.DialContext, DisableKeepAlives: true}
	if c.from != "" {
		transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return c.network.DialFrom(ctx, netip.MustParseAddr(c.from), addr)
		}
	}
	request, err := http.NewRequest(method, "http://"+c.addr+path, http.NoBody)
	must(c.t, err)
	if c.prepare != nil {
		c.prepare(request)
	}
	response, err := transport.RoundTrip(request)
	must(c.t, err)
	text, err := io.ReadAll(response.Body)
	must(c.t, err)
	must(c.t, response.Body.Close())
	return response.StatusCode, string(text)
}

func (c adminClient) expect(path string, want int, texts ...string) string {
	c.t.Helper()
	status, body := c.do(http.MethodGet, path)
	expectResponse(c.t, path, status, body, want, texts)
	return body
}

// storeMessage sends a message to queue 0 of a topic, which it creates if need be.
func storeMessage(ctx context.Context, c *client.Client, addr, topic string) error {
	_, err := c.CallOK(ctx, addr, protocol.NewRequest(protocol.SendMessage, &protocol.SendMessageRequest{
		ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 1,
	}, []byte("x")))
	return err
}

func TestAdminListenerServesEveryRole(t *testing.T) {
	fixture.Slow(t)
	for roles, metric := range map[string]string{
		"namesrv": "sluice_namesrv_brokers 0", "broker": "sluice_broker_spool_writable 1", "sidecar": "sluice_spool_writable 1",
		"sidecar,broker,namesrv": "sluice_namesrv_brokers 1",
	} {
		fixture.Bubble(t, func(t *testing.T) {
			admin := adminClient{t: t, network: memnet.New(), addr: adminAddr}
			nodetest.Start(t, admin.network, t.TempDir(), adminListen, "roles="+roles)
			time.Sleep(time.Second)
			for _, path := range []string{"/healthz", "/readyz", "/readyz?replica"} {
				admin.expect(path, http.StatusOK)
			}
			admin.expect("/readyz?role=controller", http.StatusNotFound, "does not have the role")
			admin.expect("/health", http.StatusNotFound, `"error":`, "GET /healthz")
			admin.expect("/metrics/", http.StatusNotFound, "remove the slash")
			admin.expect("/", http.StatusFound, "/console/")
			var r monitor.Report
			must(t, json.Unmarshal([]byte(admin.expect("/v1/status", http.StatusOK)), &r))
			has := func(role string) bool { return strings.Contains(roles, role) }
			if strings.Join(r.Roles, ",") != roles || codes(&r) != map[string]string{"broker": "namesrv-unreachable", "sidecar": "upstream-offline"}[roles] ||
				(r.Sidecar != nil) != has("sidecar") || (r.Broker != nil) != has("broker") || (r.Namesrv != nil) != has("namesrv") {
				t.Errorf("%s: %+v", roles, r)
			}
			lines := strings.Split(admin.expect("/metrics", http.StatusOK, metric, "sluice_ready 1", "sluice_progressing 1", "sluice_build_info{"), "\n")
			if slices.Sort(lines); len(slices.Compact(slices.Clone(lines))) != len(lines) {
				t.Errorf("%s: duplicate lines in the metrics", roles)
			}
			for _, path := range []string{"/v1/reload", "/v1/reconcile", "/v1/status", monitor.DismissRoute} {
				if status, _ := admin.do(http.MethodPost, path); status != http.StatusNotFound && status != http.StatusMethodNotAllowed {
					t.Errorf("POST %s: %d", path, status)
				}
			}
		})
	}
}

func TestAdminListenerChecksVisitors(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		local := adminClient{t: t, network: memnet.New(), addr: adminAddr}
		nodetest.Start(t, local.network, t.TempDir(), adminListen, "roles=sidecar",
			"access={authentication: true, admin: {user: root, password: secret}}")
		local.expect("/metrics", http.StatusOK)
		for password, want := range map[string]int{"": http.StatusUnauthorized, "wrong": http.StatusForbidden, "secret": http.StatusOK} {
			remote := local
			remote.from, remote.prepare = "192.0.2.7", func(r *http.Request) {
				if password != "" {
					r.SetBasicAuth("root", password)
				}
			}
			remote.expect("/metrics", want)
			remote.expect("/v1/status", want)
			for _, probe := range []string{"/healthz", "/readyz"} {
				if body := remote.expect(probe, http.StatusOK); (body != "") != (want == http.StatusOK) {
					t.Errorf("%s with the password %q: %q", probe, password, body)
				}
			}
		}
		browser := local
		browser.prepare = func(r *http.Request) { r.Host = "other.example"; r.Header.Set("Sec-Fetch-Site", "same-origin") }
		browser.expect("/metrics", http.StatusForbidden, "admin.allowed_hosts")
	})
}

// stall makes the calls of fs that match wait until resume is called.
func stall(fs *faultfs.FS, match func(faultfs.Op) bool) (resume func()) {
	resumed := make(chan struct{})
	fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if match(op) {
			<-resumed
		}
		return nil
	})
	return sync.OnceFunc(func() { close(resumed) })
}

func TestProbesDuringRecoveryAndWithAHungBrokerDisk(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		admin, dir := adminClient{t: t, network: memnet.New(), addr: adminAddr}, t.TempDir()
		fs, err := faultfs.New(dir)
		must(t, err)
		o := nodetest.Options(admin.network, dir, adminListen, "roles=namesrv,broker")
		o.FS = fs
		resume := stall(fs, func(faultfs.Op) bool { return true })
		go func() {
			defer resume()
			time.Sleep(time.Hour)
			admin.expect("/healthz", http.StatusOK, "starting")
			admin.expect("/readyz", http.StatusServiceUnavailable, "starting")
		}()
		n := nodetest.StartWith(t, o)
		c := connect(t, client.Options{Network: admin.network})
		must(t, storeMessage(t.Context(), c, n.Addr(node.Broker), "demo"))
		time.Sleep(time.Minute)

		resumeDisk := stall(fs, func(op faultfs.Op) bool { return op.Kind == faultfs.Sync && strings.Contains(op.Name, "commitlog") })
		defer resumeDisk()
		sent := make(chan error, 1)
		go func() { sent <- storeMessage(t.Context(), c, n.Addr(node.Broker), "demo") }()
		time.Sleep(10 * time.Second)
		admin.expect("/healthz", http.StatusOK)
		admin.expect("/readyz", http.StatusServiceUnavailable, "disk")
		admin.expect("/readyz?role=namesrv", http.StatusOK)
		time.Sleep(time.Minute)
		admin.expect("/healthz", http.StatusServiceUnavailable, "stuck")
		admin.expect("/metrics", http.StatusOK, "sluice_progressing 0", "sluice_ready 0")
		resumeDisk()
		must(t, <-sent)
		admin.expect("/readyz", http.StatusOK)
	})
}

func TestReplicaProbe(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for _, store := range []string{"broker", "sidecar"} {
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
		p := newPair(t, network, store, "admin.listen=127.0.0.1:0").start()
		master := adminClient{t: t, network: network, addr: p.master.Addr(node.Admin)}
		slave := adminClient{t: t, network: network, addr: p.slave.Addr(node.Admin)}
		master.expect("/readyz?replica", http.StatusOK)
		slave.expect("/readyz?replica", http.StatusOK)
		slave.expect("/readyz", http.StatusServiceUnavailable, "is a slave")
		p.slave.awaitControl("/v1/status", `"status":"standby","reason"`)
		p.master.Stop()
		eventually(t, func() error {
			if status, body := slave.do(http.MethodGet, "/readyz?replica"); status != http.StatusServiceUnavailable {
				return fmt.Errorf("a slave without a master: %d %s", status, body)
			}
			return nil
		})
		slave.expect("/healthz", http.StatusOK)
	}
}

func TestBrokerMetricsAreBounded(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const names = brokerstats.Top + 20
		admin := adminClient{t: t, network: memnet.New(), addr: adminAddr}
		n := nodetest.Start(t, admin.network, t.TempDir(), adminListen, "roles=namesrv,broker", "broker.flush=async")
		c, b := connect(t, client.Options{Network: admin.network}), n.Broker()
		var topics []protocol.TopicConfig
		for i := range 10_000 {
			topics = append(topics, oneQueue(fmt.Sprint("t", i)))
		}
		must(t, b.Topics().Update(append(topics, oneQueue("%DLQ%g0"))...))
		for i, topic := range topics {
			must(t, b.Offsets().Commit(offsets.Committer{}, topic.TopicName, fmt.Sprint("g", i%2000), 0, 0))
		}
		for _, topic := range slices.Concat(topics[:names], topics[:1], []protocol.TopicConfig{oneQueue("%DLQ%g0")}) {
			must(t, storeMessage(t.Context(), c, n.Addr(node.Broker), topic.TopicName))
		}
		time.Sleep(time.Minute)
		_, err := c.Pull(t.Context(), client.PullRequest{Group: "g0", Queue: protocol.MessageQueue{Topic: "t0", BrokerName: "broker-a"}, Max: 1})
		must(t, err)
		text := admin.expect("/metrics", http.StatusOK,
			fmt.Sprint("sluice_broker_messages_in_total ", names+2), fmt.Sprint("sluice_broker_send_duration_seconds_count ", names+2),
			`sluice_broker_topic_messages_in_total{topic="t0"} 2`, `sluice_broker_topic_messages_in_total{topic="(other)"} 21`,
			`sluice_broker_group_lag_messages{group="g0"} 2`, `sluice_broker_group_lag_messages{group="(other)"} 20`,
			`sluice_broker_group_lag_age_seconds{group="g0"} 60`, `sluice_broker_group_dead_letter_messages{group="g0"} 1`,
			`sluice_broker_group_messages_out_total{group="g0"} 1`, "sluice_broker_pull_duration_seconds_count 1")
		if series := strings.Count(text, "\nsluice_"); series > 9*(brokerstats.Top+1)+100 {
			t.Errorf("%d series", series)
		}
		admin.expect("/v1/status", http.StatusOK, fmt.Sprintf(`"lag":%d`, names+1), `"dead_letters":1`)
	})
}
