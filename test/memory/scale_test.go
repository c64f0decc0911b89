//go:build system && scale && !race

package memory

import (
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

// These loads need an idle host: a server that is starved of processor time rejects some sends as busy.

func TestScaleConnections(t *testing.T) {
	checkLoads(t, startSidecar, load{"5000 connections", func(t *testing.T, s server) {
		sends(t, s, 5000, "t", make([]byte, 1024), false)
	}})
}

func TestScaleBrokerAndSidecar(t *testing.T) {
	namesrv, broker, sidecar := harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)
	child := harness.Launch(t, "all", harness.WriteConfig(t, "all", `
roles: [namesrv, broker, sidecar]
data: %s
namesrv: {listen: "%s"}
broker: {listen: "%s", namesrv: ["%[2]s"], flush: async}
sidecar:
  flush: async
  inputs: {rocketmq: {listen: "%[4]s"}, http: {listen: "%s"}}
  upstreams: {up: {kind: rocketmq, namesrv: ["%[2]s"]}}
  routes: [{topics: ["*"], upstream: up}]
`, t.TempDir(), namesrv, broker, sidecar, harness.FreeAddr(t)))
	child.Ready(harness.BrokerAnswers(sidecar))
	both := func(t *testing.T) {
		for role, address := range map[string]string{"broker": broker, "sidecar": sidecar} {
			t.Run(role, func(t *testing.T) {
				t.Parallel()
				tinyBatches.run(t, server{remoting: address})
			})
		}
	}
	peak := peakDuring(t, child.PID(), func() { t.Run(tinyBatches.name, both) })
	const limit = maxAnonymous + 20<<20 // with the hash table of the key index
	if t.Logf("%d MiB of anonymous memory", peak>>20); peak > limit {
		t.Errorf("the limit is %d MiB", limit>>20)
	}
}

func TestScaleFile(t *testing.T) { checkFile(t, 1e9) }
