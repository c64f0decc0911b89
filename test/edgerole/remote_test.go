package edgerole

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const managed = "sidecar.remote=manage"

var coreAddress = netip.MustParseAddr("10.0.0.1")

func (p *peer) caller() fleet.Caller {
	return func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return p.client.Call(ctx, p.broker, req)
	}
}

// callEdge returns the JSON or the error of a control route, such as "GET /v1/status".
func (p *peer) callEdge(edge, route string) string {
	var body json.RawMessage
	method, path, _ := strings.Cut(route, " ")
	if err := fleet.Transport(p.caller().Send).Do(p.t.Context(), fleet.Call{Edge: edge, Method: method, Path: path}, nil, &body); err != nil {
		return "error: " + err.Error()
	}
	return string(body)
}

func TestOwnerAndRightsDecideOnCallsOfAnEdge(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		c.joinShop(identity("closed"))
		c.joinShop(identity("shown"), "sidecar.remote=read")
		open := c.joinShop(identity("open"), managed, "log.level=error")
		c.startShop(identity("unpinned"), t.TempDir(), managed) // it has not verified its core
		time.Sleep(10 * time.Second)
		wantText(t, c.admin.callEdge("closed", "GET /v1/status"), "sidecar.remote: off")
		wantText(t, c.admin.callEdge("unpinned", "GET /v1/status"), "error: ")
		wantText(t, c.admin.callEdge("shown", "GET /v1/status"), `"status":"ok"`)
		wantText(t, c.admin.callEdge("shown", "POST /v1/status/dismiss"), "sidecar.remote: read")
		wantText(t, c.admin.callEdge("shown", "POST /v1/upstreams/skip"), "sidecar.remote: read")

		viewer := c.user("viewer", "Topic:*")
		wantText(t, viewer.callEdge("open", "GET /v1/status"), "no permission")
		rules, err := json.Marshal(protocol.ACLInfo{Policies: []protocol.PolicyInfo{{
			Entries: []protocol.PolicyEntryInfo{{Resource: "Cluster:*", Actions: []string{"Get"}, Decision: "Allow"}},
		}}})
		fixture.Must(t, err)
		c.admin.must(protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:viewer"}, rules))
		wantText(t, viewer.callEdge("open", "GET /v1/status"), `"status":"ok"`)
		wantText(t, viewer.callEdge("open", "POST /v1/status/dismiss"), "no permission")
		_, err = viewer.caller().StartRollout(t.Context(), fleet.Rollout{Edges: []string{"*"}, Text: "{}"})
		wantText(t, fmt.Sprint(err), "no permission")

		c.admin.broker = secondBroker // which has no connection of the edge
		c.admin.callEdge("open", "POST /v1/status/dismiss")
		wantText(t, c.second.Log.String(), `user=admin from="" object=open detail="status 200 for /v1/status/dismiss"`)
		wantText(t, open.Log.String(), `user="admin for admin" route=/v1/status/dismiss`)
	})
}

func TestResponsesOfAnEdgeHoldNoSecret(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		s := c.joinShop(identity("shop"), managed, "log.level=debug",
			`sidecar.upstreams.web={kind: http, url: "http://10.0.0.1:1/in?key=hunter2", token: hunter2, headers: [{name: X-Key, value: hunter2}]}`,
			`sidecar.upstreams.hub={kind: nats, url: "nats://user:hunter2@10.0.0.1:2", stream: S}`,
			`sidecar.routes=[{topics: [t], upstream: core}, {topics: [t], upstream: web}, {topics: [t], upstream: hub}]`)
		s.send("t", "x")
		time.Sleep(10 * time.Second)
		for _, route := range []string{"/v1/status", "/v1/upstreams", fleet.ConfigRoute, fleet.LogRoute} {
			body := c.admin.callEdge("shop", "GET "+route)
			wantText(t, body, "web")
			if strings.Contains(body, "hunter2") || strings.Contains(body, "sluice1-") {
				t.Errorf("%s has a secret: %s", route, body)
			}
		}
	})
}

func TestChangeDoesNotWaitInASilentLink(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		s := c.joinShop(identity("shop"), managed)
		time.Sleep(10 * time.Second)
		heal, began := c.site.Block(coreAddress, c.last), time.Now()
		wantText(t, c.admin.callEdge("shop", "POST /v1/status/dismiss"), "edge shop is offline")
		took := time.Since(began)
		heal()
		time.Sleep(time.Second)
		if took > 6*time.Second || strings.Contains(s.Log.String(), "dismiss") {
			t.Errorf("the call has failed after %s, or has arrived later", took)
		}
	})
}

func TestEdgeWithADeniedTopicStaysWithinReach(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c, id := startCluster(t), identity("shop")
		id.Send = []string{"allowed"}
		c.joinShop(id, managed).send("denied", "x")
		for range 30 {
			time.Sleep(10 * time.Second)
			wantText(t, c.admin.callEdge("shop", "GET /v1/status"), "no permission")
		}
	})
}
