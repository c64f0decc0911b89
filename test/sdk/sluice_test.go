package sdk

import (
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

const nameServerAddr, sidecarAddr = "127.0.0.1:9876", "127.0.0.1:9800"

func TestBroker(t *testing.T) {
	fixture.Slow(t)
	runSuite(t, func(t *testing.T) Target { return startBroker(t, memnet.New()) })
}

func TestSidecar(t *testing.T) {
	fixture.Slow(t)
	runSuite(t, func(t *testing.T) Target {
		network := memnet.New()
		startBroker(t, network)
		return startSidecar(t, network)
	})
}

// runSuite runs each scenario in its own bubble, against new servers.
func runSuite(t *testing.T, start func(*testing.T) Target) {
	for _, s := range Scenarios() {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			fixture.Bubble(t, func(t *testing.T) { s.Run(t, start(t)) })
		})
	}
}

func startNode(t *testing.T, network *memnet.Network, settings ...string) {
	t.Helper()
	settings = append(settings, "access.authentication=true", "access.admin.user="+User, "access.admin.password="+Password)
	nodetest.Start(t, network, t.TempDir(), settings...)
	synctest.Wait() // a broker registers at its name server
}

func startBroker(t *testing.T, network *memnet.Network) Target {
	t.Helper()
	cert, key := fixture.Certificate(t)
	startNode(t, network, "roles=[namesrv, broker]", "namesrv.listen="+nameServerAddr, "namesrv.tls.cert="+cert, "namesrv.tls.key="+key,
		"broker.listen=127.0.0.1:10911", "broker.namesrv=["+nameServerAddr+"]", "broker.tls.cert="+cert, "broker.tls.key="+key,
		"broker.delay_levels="+DelayLevels, "broker.store.index=true")
	return Target{Options: client.Options{NameServers: []string{nameServerAddr}, Network: network}, Certificate: cert}
}

// startSidecar starts a sidecar that forwards every topic to the broker of startBroker.
func startSidecar(t *testing.T, network *memnet.Network) Target {
	t.Helper()
	cert, key := fixture.Certificate(t)
	startNode(t, network, "roles=[sidecar]", "sidecar.delay_levels="+DelayLevels,
		"sidecar.inputs.rocketmq.listen="+sidecarAddr, "sidecar.inputs.rocketmq.tls.cert="+cert, "sidecar.inputs.rocketmq.tls.key="+key,
		"sidecar.upstreams.core={kind: rocketmq, namesrv: ["+nameServerAddr+"], access_key: "+User+", secret_key: "+Password+"}",
		"sidecar.routes=[{topics: ['*'], upstream: core}]")
	return Target{Options: client.Options{NameServers: []string{sidecarAddr}, Network: network}, Certificate: cert, Sidecar: true}
}

// TestRepliesCrossTheSidecar: clients of a sidecar get replies from a consumer at its upstream.
func TestRepliesCrossTheSidecar(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		core := newEnv(t, "Requests", startBroker(t, network))
		core.createTopic(2)
		core.serveReplies(core.connect())
		edge := newEnv(t, "Requests", startSidecar(t, network))
		first, second := edge.producer(), edge.producer()
		edge.request(first, numbered("first ", 5)...)
		edge.request(second, numbered("second ", 5)...)
		edge.request(first, "again")
	})
}
