//go:build release

package release

import (
	"net/http"
	"path/filepath"
	"slices"
)

// This file has the steps of the scenario for the relay, bundles, compression and the management of edges.

func (s *scenario) relayRequests() {
	const relay = " /v1/topics/relayed/relay"
	e := newOfflineEdge(s.t)
	e.start(s.version)
	defer e.Stop()
	s.request(e.http, http.StatusOK, "POST"+relay, "text")
	s.request(e.http, http.StatusNoContent, "POST"+relay+"/write?db=plant", "text")
	for _, method := range []string{"POST", "PUT"} {
		s.record(e.http, http.StatusOK, method+relay+"/_bulk", "{}\n")
	}
	s.request(e.http, http.StatusNoContent, "GET"+relay+"/ping", "")

	unlisted := http.StatusOK
	if s.version == current { // the changelog has this break
		unlisted = http.StatusServiceUnavailable
	}
	s.request(e.http, unlisted, "PUT"+relay, "text")
}

// fillEdge observes an edge with a downlink of several topics, then with a bundle, and then with a compressed backlog.
func (s *scenario) fillEdge() {
	c := newCore(s.t, "")
	c.start(s.version)
	connect(s.t, c.broker, admin).createTopics(1, "readings", "prices-north")
	c.awaitRoutes("readings", "prices-north")
	e := c.newDirectEdge()
	e.editConfig("  routes:", "  downlinks: {prices: {upstream: core, from: \"prices-*\"}}\n  routes:")
	e.control.name = "full edge"
	e.start(s.version, slices.Concat(smallStore, fewDeadLetters)...)
	defer e.Stop()
	e.awaitDownlink()
	s.recordHealthy(func() { s.seen.addMetrics(e.control.name, s.request(e.control, http.StatusOK, "GET /metrics", "")) })
	e.causeBundles("readings", 1)
	s.record(e.control, http.StatusOK, "POST /v1/dlq/list", "{}")
	s.record(e.control, http.StatusOK, "POST /v1/retry", "")
	c.Stop()
	e.fillUntilCompressed("readings")
	// The rest of the status depends on how far the edge has noticed the outage.
	s.seen.addJSONValue("full edge GET /v1/status $.spool", decode[map[string]any](s.t, e.control.call("GET /v1/status", ""))["spool"])
}

// remoteRequests are those that an edge serves only to its core. The commands of manageEdge cause them.
var remoteRequests = []string{"GET /v1/config", "GET /v1/log", "POST /v1/overlay", "POST /v1/overlay/diff"}

func (s *scenario) manageEdge() {
	c := startGatewayCore(s.t, s.version)
	defer c.Stop()
	e := c.enrollManaged(s.version, "shop-1")
	e.start(s.version)
	defer e.Stop()
	e.awaitDownlink()
	c.awaitListed(s.version, `shop-1 +online `)

	record := func(command string, args ...string) {
		s.t.Helper()
		s.recordCommand(command+" --json", append(args, "-c", c.config)...)
	}
	overlay := tempFile(s.t, "overlay.yaml", budgetOverlay(10))
	record("edge apply --edges shop-* --dry-run", overlay)
	const apply = "edge apply --edges shop-* --wave 2 --allow-drop --yes"
	record(apply, overlay)
	// The command can return just before the core marks the roll-out as finished, so 'edge rollouts' shows that field.
	delete(s.seen, "sluice "+apply+" --json $.finished")
	await(s.t, "the end of the roll-out", func() bool {
		listed := decode[[]struct{ Finished bool }](s.t, s.version.run(s.t, "edge", "rollouts", "--json", "-c", c.config))
		return listed[0].Finished
	})
	record("edge apply --edges shop-* --no-wait --yes", tempFile(s.t, "overlay.yaml", unfitOverlay))
	await(s.t, "the stop of the roll-out", func() bool { return c.rollouts(s.version)[0].Stop.Edge == "shop-1" })
	control := c.control()
	control.name = "managing core"
	s.recordHealthy(func() { s.seen.addMetrics(control.name, s.request(control, http.StatusOK, "GET /metrics", "")) })
	record("edge update shop-1 --send readings --rate 1MiB")
	refused := c.refuse(s.version, "refused")
	record("edge list --rights")
	record("edge admit --yes", refused.fingerprint)
	record("edge rollback 1 --yes")
	record("edge rollouts")
	record("edge logs shop-1")
	record("config show --edge shop-1")
	record("user create billing --consume readings", "--out", filepath.Join(s.t.TempDir(), "billing.creds"))
	s.requests = append(s.requests, remoteRequests...)
}

// forgetBroker retires the second broker group of a core.
func (s *scenario) forgetBroker() {
	c := newCore(s.t, "")
	c.start(s.version)
	defer c.Stop()
	retired := newCore(s.t, "  name: retired\n")
	retired.useNameServer(c.namesrv)
	retired.start(s.version)
	connect(s.t, retired.broker, admin).createTopics(1, "sales")
	c.awaitRoutes("sales")
	retired.Stop()
	s.recordCommand("cluster forget retired --json", "-n", c.namesrv, "--timeout", "1m")
}
