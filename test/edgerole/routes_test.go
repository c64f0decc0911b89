package edgerole

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// routesIn returns "METHOD /path" for each match of a pattern in the source of a package, so that a new route is
// tested without a change here. The pattern captures the method and the path.
func routesIn(t *testing.T, dir, pattern, prefix string) (routes []string) {
	files, _ := filepath.Glob("../../cmd/internal/" + dir + "/*.go")
	parameters := strings.NewReplacer("{topic}", "commands-victim", "{group}", "sluice-victim-in", "{$}", "", `name+"`, "broker", `"`, "",
		"{id}", "victim", "{queue}", "0", "{offset}", "0")
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1) {
			routes = append(routes, match[1]+" "+prefix+parameters.Replace(match[2]))
		}
	}
	if len(routes) < 2 {
		t.Fatalf("%s finds the routes %q in %s", pattern, routes, dir)
	}
	return routes
}

// An edge has a certificate and no password, so no HTTP route tells it anything but the probes' status codes.
func TestEveryRouteOfAnEdgeAgainstAnothersData(t *testing.T) {
	routes := append(routesIn(t, "node", `\.Handle(?:Func)?\("(GET|POST) (/[^"]*)"`, ""),
		routesIn(t, "console", `c\.route\(\w+, "(\w+)", ((?:name\+)?"[^"]+")`, "/console/api/")...)
	routes = append(routes, "GET /console/", "GET /v1/listeners", "POST /v1/status/dismiss", "POST /v1/reload", "GET /debug/pprof/")
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		c.enroll(identity("a"))
		c.edge(identity("victim")).must(request(protocol.ReportEdge, names{edge: "victim", topic: "orders"}))
		c.admin.must(send(protocol.SendMessageV2, "commands-victim", "open"))
		host := c.newHost()
		transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }}
		defer transport.CloseIdleConnections()
		shown := 0
		for _, route := range routes {
			for _, user := range []string{"", "a", "victim"} {
				status, body := fetch(t, transport, route, user)
				if status == http.StatusOK && body != "" || user != "victim" && strings.Contains(body, "victim") {
					t.Errorf("%s as %q: %d %.200s", route, user, status, body)
				}
			}
			if status, body := fetch(t, transport, route, "admin"); status == http.StatusOK && strings.Contains(body, "victim") {
				shown++
			}
		}
		if shown < 4 {
			t.Errorf("only %d routes show the admin the edge's data", shown)
		}
	})
}

func fetch(t *testing.T, transport *http.Transport, route, user string) (status int, body string) {
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+adminHTTP+path, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	if req.Header.Set("Content-Type", "application/json"); user != "" {
		req.SetBasicAuth(user, user+"-password")
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
