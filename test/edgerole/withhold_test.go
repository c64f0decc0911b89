package edgerole

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const iban, deviceToken = "XX00123456789", "A1sampleDeviceTok3n9"

// startEcho starts a server that repeats each request's user and body in an error. The path is the status.
func (c *core) startEcho() (url string) {
	host := c.newHost()
	listener, err := host.Listen(c.last.String() + ":80")
	fixture.Must(c.t, err)
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		user, _, _ := r.BasicAuth()
		w.WriteHeader(map[string]int{"/413": 413, "/503": 503}[r.URL.Path])
		_, _ = fmt.Fprintf(w, "user %s»; fix this: %s", user, body)
	})}
	go func() { _ = server.Serve(listener) }()
	c.t.Cleanup(func() { _ = server.Close() })
	return "http://" + c.last.String()
}

// watcher returns a user who may see the status, and read the topics.
func (c *core) watcher(name string, topics ...string) *peer {
	p := c.user(name, append(topics, "Group:g")...)
	rules, err := json.Marshal(protocol.ACLInfo{Policies: []protocol.PolicyInfo{{
		Entries: []protocol.PolicyEntryInfo{{Resource: "Cluster:*", Actions: []string{"Get"}, Decision: "Allow"}},
	}}})
	fixture.Must(c.t, err)
	c.admin.must(protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:" + name}, rules))
	return p
}

func (p *peer) listLetters(selection string) string {
	var body json.RawMessage
	call := fleet.Call{Edge: "shop", Method: http.MethodPost, Path: "/v1/dlq/list", Body: []byte(selection)}
	err := fleet.Transport(p.caller().Send).Do(p.t.Context(), call, nil, &body)
	return fmt.Sprint(string(body), err)
}

func wantWithheld(t *testing.T, text string) {
	t.Helper()
	wantText(t, text, "«withheld»")
	if strings.Contains(text, iban) || strings.Contains(text, deviceToken) {
		t.Errorf("a message or a login is shown: %s", text)
	}
}

func TestServersWordsNeedTheRightToReadMessages(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		echo := c.startEcho()
		s := c.joinShop(identity("shop"), managed,
			"sidecar.upstreams.strict={kind: http, url: '"+echo+"/413'}",
			"sidecar.upstreams.down={kind: http, url: '"+echo+"/503', user: "+deviceToken+", password: x}",
			"sidecar.routes=[{topics: [t], upstream: core}, {topics: [pay], upstream: strict}, {topics: [late], upstream: down}]")
		s.send("late", iban)
		s.send("pay", iban)
		time.Sleep(time.Minute)
		viewer, other, cashier, auditor := c.watcher("viewer"), c.watcher("other", "Topic:t"), c.watcher("cashier", "Topic:pay"), c.watcher("auditor", "Topic:*")
		for _, route := range []string{"GET /v1/status", "GET /v1/upstreams", "GET " + fleet.LogRoute} {
			wantWithheld(t, viewer.callEdge("shop", route))
			wantWithheld(t, other.callEdge("shop", route))
			wantText(t, auditor.callEdge("shop", route), iban)
		}
		if shown := viewer.callEdge("shop", "GET "+fleet.ConfigRoute); strings.Contains(shown, deviceToken) {
			t.Errorf("the configuration has the login: %s", shown)
		}
		wantWithheld(t, other.listLetters("{}"))
		wantText(t, other.listLetters("{}"), "responds with 413")
		wantText(t, other.listLetters(`{"reason":"XX0"}`), "need the right")
		wantText(t, other.listLetters(`{"topic":"*","key":"k"}`), "need the right")
		wantText(t, cashier.listLetters(`{"topic":"pay","reason":"XX0"}`), iban)
		drop := fleet.Call{Edge: "shop", Method: http.MethodPost, Path: "/v1/dlq/drop", Body: []byte(`{"reason":"` + iban + `"}`)}
		fixture.Must(t, fleet.Transport(c.admin.caller().Send).Do(t.Context(), drop, nil, nil))
		wantWithheld(t, viewer.callEdge("shop", "GET "+fleet.LogRoute))
		wantWithheld(t, string(viewer.must(protocol.NewRequest(protocol.ListAudit, nil, nil)).Body))
		c.admin.broker = secondBroker // which passes the call on
		wantText(t, c.admin.callEdge("shop", "GET /v1/status"), deviceToken)
	})
}

func TestCauseOfARolloutNeedsTheRightToReadMessages(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := &managedShop{core: startCluster(t)}
		c := s.core
		s.shop = c.joinShop(identity("shop"), managed, "sidecar.upstreams.web={kind: http, url: '"+c.startEcho()+"/503'}", "sidecar.routes=[{topics: [t], upstream: core}]")
		s.send("t", iban)
		time.Sleep(10 * time.Second)
		s.begin(fleet.Rollout{Text: "sidecar.routes: [{topics: [t], upstream: core}, {topics: [t], upstream: web}] # «ours»"})
		time.Sleep(5 * time.Minute) // for the first attempts
		wantText(t, s.await(), iban)
		viewer := c.watcher("viewer")
		for _, code := range []protocol.RequestCode{protocol.ListEdges, protocol.ListRollouts} {
			wantWithheld(t, string(viewer.must(protocol.NewRequest(code, nil, nil)).Body))
			wantText(t, string(c.admin.must(protocol.NewRequest(code, nil, nil)).Body), iban)
		}
		wantText(t, string(viewer.must(protocol.NewRequest(protocol.ListRollouts, nil, nil)).Body), "«ours»")
		host := c.newHost()
		transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }}
		defer transport.CloseIdleConnections()
		for _, route := range []string{"/console/api/edges", "/console/api/edge?id=shop", "/console/api/rollouts"} {
			_, body := fetch(t, transport, "GET "+route, "viewer")
			wantWithheld(t, body)
			_, body = fetch(t, transport, "GET "+route, "admin")
			wantText(t, body, iban)
		}
	})
}
