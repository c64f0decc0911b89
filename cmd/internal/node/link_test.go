package node_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/upstream/lanes"
)

const ordersDownlink = "sidecar.downlinks.orders={upstream: core, from: orders, to: orders}"

func upstreamOf(edge *nodetest.Node) lanes.UpstreamStatus {
	return edge.Sidecar().Status().Upstreams[0].UpstreamStatus
}

// The name server accepts everything, as Apache's does.
func TestRejectedLoginsSlowDownUntilAReload(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		cert, key := fixture.Certificate(t)
		pair := fmt.Sprintf("tls={cert: %q, key: %q}", cert, key)
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv", "namesrv."+pair)
		broker := func(password string) *nodetest.Node {
			return nodetest.Start(t, network, t.TempDir(), "roles=broker", "broker."+pair,
				"access.authentication=true", "access.admin={user: edge, password: "+password+"}")
		}
		core := broker("changed-secret")
		edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar", ordersDownlink, upstreamKey+"access_key=edge",
			upstreamKey+"secret_key=first-secret", fmt.Sprintf("%stls={enabled: true, ca: %q}", upstreamKey, cert))
		post(t, network, edge, "reading")
		time.Sleep(10 * time.Minute)
		u := upstreamOf(edge)
		if u.UsedToday > 200_000 || u.State != lanes.Offline || !strings.Contains(u.LastError, "the signature does not fit") {
			t.Errorf("%s after %d bytes: %s", u.State, u.UsedToday, u.LastError)
		}

		core.Stop()
		broker("first-secret")
		_, err := edge.Reload(t.Context())
		must(t, err)
		if time.Sleep(30 * time.Second); upstreamOf(edge).Backlog > 0 {
			t.Errorf("a reload has not ended the pause: %s", upstreamOf(edge).LastError)
		}
	})
}

func TestAnIdleEdgeSlowsDownAfterCertificateErrors(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		cert, key := fixture.Certificate(t)
		other, _ := fixture.Certificate(t)
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv", fmt.Sprintf("namesrv.tls={cert: %q, key: %q}", cert, key))
		edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar", ordersDownlink, fmt.Sprintf("%stls={enabled: true, ca: %q}", upstreamKey, other))
		time.Sleep(10 * time.Minute)
		if u := upstreamOf(edge); u.UsedToday > 150_000 || !strings.Contains(u.LastError, "unknown authority") {
			t.Errorf("ten minutes took %d bytes: %s", u.UsedToday, u.LastError)
		}
	})
}

func TestADownlinkUsesUpTheBudgetAndStopsTheLink(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const budget, messages = 200 << 10, 400
		network, dir := memnet.New(), t.TempDir()
		core, atCore := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker"), connect(t, client.Options{Network: network})
		must(t, admin.CreateTopic(t.Context(), atCore, core.Addr(node.Broker), oneQueue("orders")))
		start := func(budget int) *nodetest.Node {
			return nodetest.Start(t, network, dir, "roles=sidecar", ordersDownlink, fmt.Sprint(upstreamKey, "daily_budget=", budget),
				"sidecar.routes=[{topics: [demo], upstream: core}]")
		}
		edge := start(budget)
		for range messages {
			_, err := atCore.CallOK(t.Context(), core.Addr(node.Broker), javaSend(strings.Repeat("x", 1000)))
			must(t, err)
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		fetched := func() int64 { return edge.Sidecar().Status().Downlinks[0].Stored }
		if n := fetched(); n == 0 || n > budget/1000 {
			t.Errorf("%d messages were fetched", n)
		}
		used := upstreamOf(edge).UsedToday
		for range 2 {
			time.Sleep(2 * time.Minute)
			awaitReason(t, edge, "has used up its daily budget")
			if u := upstreamOf(edge); u.State != lanes.Throttled || u.UsedToday != used || used > budget*11/10 {
				t.Errorf("%s with %d bytes, after %d", u.State, u.UsedToday, used)
			}
			edge.Stop()
			edge = start(budget)
		}
		edge.Stop()
		edge = start(100 * budget)
		if time.Sleep(time.Minute); fetched() == 0 || upstreamOf(edge).State != lanes.Online {
			t.Errorf("with a higher budget: %+v", upstreamOf(edge))
		}
	})
}

func TestALoopbackAddressFromARemoteCoreIsNamed(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := memnet.NewSite(time.Millisecond)
		there, here := site.Boot(netip.MustParseAddr("10.0.0.2")), site.Boot(netip.MustParseAddr("10.0.0.1"))
		nodetest.Start(t, there, t.TempDir(), "roles=namesrv,broker", "namesrv.listen=10.0.0.2:9876", "namesrv.anonymous=true",
			"broker={listen: '10.0.0.2:10911', advertise: '127.0.0.1:10911', namesrv: ['10.0.0.2:9876']}")
		edge := nodetest.Start(t, here, t.TempDir(), "roles=sidecar", upstreamKey+"namesrv=10.0.0.2:9876",
			"sidecar.inputs={rocketmq: {listen: '10.0.0.1:9800', vip_channel: false}, http: {listen: '10.0.0.1:9801'}}")
		awaitReason(t, edge, "advertises 127.0.0.1:10911, a loopback address")
	})
}
