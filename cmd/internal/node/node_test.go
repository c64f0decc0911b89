package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// On an in-memory network every test can use the default ports.
const namesrvAddr = "127.0.0.1:9876"

// Nodes that see an outage get shortBackoff, so afterBackoff covers several attempts.
const (
	shortBackoff = upstreamKey + "backoff.max=5s"
	afterBackoff = time.Minute
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// post sends messages in order to the topic demo through the sidecar's HTTP input.
func post(t *testing.T, network *memnet.Network, edge *nodetest.Node, bodies ...string) {
	t.Helper()
	transport := &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}
	for _, body := range bodies {
		request, err := http.NewRequest(http.MethodPost, "http://"+edge.Addr(node.SidecarHTTP)+"/v1/topics/demo/messages", strings.NewReader(body))
		must(t, err)
		request.Header.Set("X-Sluice-Ordering-Key", "key")
		response, err := transport.RoundTrip(request)
		must(t, err)
		must(t, response.Body.Close())
		if response.StatusCode != http.StatusOK {
			t.Fatalf("post %q: %s", body, response.Status)
		}
	}
}

// expectForwarded waits for any back-off to end, and then compares the whole topic demo with want.
func expectForwarded(t *testing.T, network *memnet.Network, namesrv string, want ...string) {
	t.Helper()
	time.Sleep(afterBackoff)
	c, err := client.New(client.Options{NameServers: []string{namesrv}, Network: network})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	defer func() { cancel(); must(t, <-done) }()
	route, err := c.QueryRoute(ctx, "demo")
	must(t, err)
	var got []string
	for _, q := range route.QueueDatas {
		for id := range q.ReadQueueNums {
			queue := protocol.MessageQueue{Topic: "demo", BrokerName: q.BrokerName, QueueID: id}
			result, err := c.Pull(ctx, client.PullRequest{Group: "test", Queue: queue})
			must(t, err)
			for _, m := range result.Messages {
				got = append(got, string(m.Body))
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the broker has %q, want %q", got, want)
	}
}

// Together, the partitions contain each of the seven sets of roles.
func TestEveryPartitionOfRolesForwards(t *testing.T) {
	fixture.Slow(t)
	listeners := map[string][]node.ListenerName{
		"namesrv": {node.Namesrv}, "broker": {node.Broker}, "sidecar": {node.SidecarRocketMQ, node.SidecarHTTP},
	}
	for _, partition := range []string{
		"namesrv,broker,sidecar", "namesrv,broker sidecar", "namesrv broker,sidecar", "broker namesrv,sidecar", "namesrv broker sidecar",
	} {
		t.Run(partition, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				network, dir := memnet.New(), t.TempDir()
				var last *nodetest.Node
				for roles := range strings.FieldsSeq(partition) {
					last = nodetest.Start(t, network, dir, "roles="+roles, shortBackoff,
						"broker.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0")
					synctest.Wait() // a broker registers
					var got, want []node.ListenerName
					for role := range strings.SplitSeq(roles, ",") {
						want = append(want, listeners[role]...)
					}
					for _, l := range last.Listeners() {
						got = append(got, l.Name)
						conn, err := network.Dial(t.Context(), l.Addr)
						must(t, err)
						must(t, conn.Close())
					}
					if !slices.Equal(got, want) {
						t.Errorf("%s listens as %q, want %q", roles, got, want)
					}
				}
				post(t, network, last, "hello")
				expectForwarded(t, network, namesrvAddr, "hello")
			})
		})
	}
}

func TestEdgeForwardsExactlyOnceAcrossRestarts(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, coreDir, edgeDir := memnet.New(), t.TempDir(), t.TempDir()
		core := nodetest.Start(t, network, coreDir, "roles=namesrv,broker")
		edge := nodetest.Start(t, network, edgeDir, "roles=sidecar", shortBackoff)
		post(t, network, edge, "1", "2")
		expectForwarded(t, network, namesrvAddr, "1", "2")

		core.Stop()
		post(t, network, edge, "3", "4")
		time.Sleep(10 * time.Minute)
		if backlog := edge.Sidecar().Status().Upstreams[0].Backlog; backlog != 2 {
			t.Errorf("backlog of %d during the outage, want 2", backlog)
		}
		core = nodetest.Start(t, network, coreDir, "roles=namesrv,broker")
		expectForwarded(t, network, namesrvAddr, "1", "2", "3", "4")

		core.Stop()
		post(t, network, edge, "5")
		edge.Stop()
		nodetest.Start(t, network, edgeDir, "roles=sidecar", shortBackoff)
		nodetest.Start(t, network, coreDir, "roles=namesrv,broker")
		expectForwarded(t, network, namesrvAddr, "1", "2", "3", "4", "5")
	})
}

func TestReloadAppliesAllChangesOrNone(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
		o := nodetest.Options(network, t.TempDir(), "roles=sidecar", shortBackoff)
		o.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
		configure := func(namesrv, flush string) {
			fixture.WriteFile(t, o.Loader.File, fmt.Sprintf("sidecar: {flush: %s, upstreams: {core: {kind: rocketmq, namesrv: [%q]}}}", flush, namesrv))
		}
		configure("127.0.0.1:1", "sync")
		edge := nodetest.StartWith(t, o)
		post(t, network, edge, "1", "2")

		configure(namesrvAddr, "async")
		if _, err := edge.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "sidecar.flush") {
			t.Errorf("reload of a key that needs a restart: %v", err)
		}
		time.Sleep(afterBackoff)
		if backlog := edge.Sidecar().Status().Upstreams[0].Backlog; backlog != 2 {
			t.Errorf("backlog of %d after a rejected reload, want 2", backlog)
		}

		configure(namesrvAddr, "sync")
		plan, err := edge.Reload(t.Context())
		must(t, err)
		if keys := plan.Changes.Keys(); !slices.Equal(keys, []string{"sidecar.upstreams.core.namesrv"}) {
			t.Errorf("changed keys: %q", keys)
		}
		expectForwarded(t, network, namesrvAddr, "1", "2")
	})
}

// The bubble fails the test if a goroutine is left. A port or a lock that is left fails a later Open.
func TestFailedOpenReleasesEverything(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, dir := memnet.New(), t.TempDir()
		o := nodetest.Options(network, dir, "sidecar.inputs.mqtt.listen=127.0.0.1:1883")
		o.Pprof = netip.MustParseAddrPort("127.0.0.1:6060")
		for _, tt := range []struct{ port, key string }{
			{"6060", "profiles"}, {"9876", "namesrv.listen"}, {"10911", "broker.listen"},
			{"9800", "sidecar.inputs.rocketmq.listen"}, {"9801", "sidecar.inputs.http.listen"}, {"1883", "sidecar.inputs.mqtt.listen"},
		} {
			busy, err := network.Listen("127.0.0.1:" + tt.port)
			must(t, err)
			if _, err := node.Open(o); !errors.Is(err, syscall.EADDRINUSE) || !strings.HasPrefix(err.Error(), tt.key+":") {
				t.Fatalf("with %s in use: %v", tt.key, err)
			}
			must(t, busy.Close())
			expectNoOpenFiles(t, dir)
		}
		n := nodetest.StartWith(t, o)
		post(t, network, n, "hello")
		expectForwarded(t, network, namesrvAddr, "hello")
		n.Stop()
		expectNoOpenFiles(t, dir)
		if strings.Contains(n.Log.String(), "no VIP channel") {
			t.Error("the broker's second port stayed bound")
		}
	})
}

func expectNoOpenFiles(t *testing.T, dir string) {
	t.Helper()
	descriptors, err := filepath.Glob("/proc/self/fd/*")
	must(t, err)
	for _, fd := range descriptors {
		if file, _ := os.Readlink(fd); strings.HasPrefix(file, dir) {
			t.Errorf("%s is still open", file)
		}
	}
}

func TestInvalidConfigurationIsAConfigError(t *testing.T) {
	_, err := node.Open(nodetest.Options(memnet.New(), t.TempDir(), "rols=broker"))
	if _, ok := errors.AsType[node.ConfigError](err); !ok {
		t.Errorf("got %v", err)
	}
}

func TestVIPChannelLeavesADoorItsPort(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		post(t, network, nodetest.Start(t, network, t.TempDir(), "sidecar.inputs.http.listen=127.0.0.1:10909"), "hello")
	})
}
