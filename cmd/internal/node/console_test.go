package node_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets/socketstest"
)

func TestConsoleFollowsARoleChange(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	p := newPair(t, memnet.New(), "sidecar").start()
	p.master.post("demo", "hello")
	const messages = "/console/api/sidecar/topics/demo/messages"
	expectRoles := func() {
		t.Helper()
		eventually(t, func() error { _, _, err := p.slave.request("GET", "/healthz", ""); return err })
		p.slave.expectHTTP("GET", "/console/", "", http.StatusOK)
		eventually(t, func() error { // the overview is cached
			if _, text, err := p.slave.request("GET", "/console/api/overview", ""); !strings.Contains(text, `"unavailable":"this replica is a slave`) {
				return errors.Join(err, errors.New(text))
			}
			return nil
		})
		p.slave.expectHTTP("GET", "/console/api/replicas", "", http.StatusOK, `"role":"slave"`)
		p.slave.expectHTTP("GET", messages, "", http.StatusServiceUnavailable, "is a slave")
		p.master.expectHTTP("GET", messages, "", http.StatusOK, `"items":[`)
	}
	expectRoles()
	p.switchRoles(handOver)
	expectRoles()
}

func TestConsoleOfABrokerSlave(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	p := newPair(t, network, "broker", "admin.listen=127.0.0.1:0").start()
	c := signedClient(t, network, p.master.Addr(node.Broker), "", "")
	must(t, storeMessage(t.Context(), c, p.master.Addr(node.Broker), "demo"))
	for range 2 {
		slave := adminClient{t: t, network: network, addr: p.slave.Addr(node.Admin)}
		eventually(t, func() error {
			if _, text := slave.do("GET", "/console/api/broker/topics/demo/messages"); !strings.Contains(text, `"preview":"x"`) {
				return errors.New(text)
			}
			return nil
		})
		slave.expect("/console/api/overview", http.StatusOK, `"broker":{`)
		slave.expect("/console/api/edges", http.StatusServiceUnavailable, "is a slave")
		p.switchRoles(handOver)
	}
}

func TestConsoleOverAUnixSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(socketstest.Dir(t), "http")
	nodetest.Start(t, nil, t.TempDir(), "roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0",
		"sidecar.inputs.http.unix.path="+path, upstreamKey+"namesrv="+nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0").Addr(node.Namesrv))
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}
	for header, want := range map[string]int{"Accept-Language": http.StatusOK, "X-Forwarded-For": http.StatusForbidden} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://any.example/console/api/overview", http.NoBody)
		must(t, err)
		request.Header.Set(header, "x")
		response, err := transport.RoundTrip(request)
		must(t, err)
		must(t, response.Body.Close())
		if response.StatusCode != want {
			t.Errorf("with %s: status %d, want %d", header, response.StatusCode, want)
		}
	}
}
