package node_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// withUpstream returns the options of an edge whose upstream has these keys and no others.
func (s *securedSite) withUpstream(dir, keys string) node.Options {
	o := nodetest.Options(s.shop, dir, "roles=sidecar", shortBackoff)
	o.Loader.Set = slices.DeleteFunc(o.Loader.Set, func(setting string) bool { return strings.HasPrefix(setting, "broker.") })
	o.Loader.File = filepath.Join(s.t.TempDir(), "edge.yaml")
	fixture.WriteFile(s.t, o.Loader.File, "sidecar: {upstreams: {core: {"+keys+"}}}")
	return o
}

const enrolledURL = `url: "sluice://core.example.com:443"`

// withoutToken lists the keys of upstreams that have lost their token.
var withoutToken = []string{
	`token: "${file:/nonexistent/token}"`, `token: "${file:/dev/null}"`, `token: "${UNSET}"`, `token: "${env:UNSET}"`,
	`token: "${credential:token}"`, `token: sluice1-eyJh`, `token: ""`, ``, enrolledURL, enrolledURL + `, token: damaged`,
}

func TestJoinedEdgeNeedsNoToken(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir, file := newSecuredSite(t), t.TempDir(), filepath.Join(t.TempDir(), "token")
		s.runCore()
		fixture.WriteFile(t, file, " “"+s.token("a").Text()+"”\r\n")
		edge := nodetest.StartWith(t, s.withUpstream(dir, `token: "${file:`+file+`}"`))
		awaitHealthy(t, edge)
		must(t, os.Remove(file))
		_, err := edge.Reload(t.Context())
		must(t, err)
		awaitHealthy(t, edge)
		edge.Stop()

		misdirected, err := s.authority.NewToken(enroll.Claims{Addresses: []string{"core.example.com:444"}, Uses: 1})
		must(t, err)
		var sent []string
		for _, keys := range slices.Concat(withoutToken, []string{`namesrv: "127.0.0.1:9876"`, "token: " + misdirected.Text()}) {
			edge = nodetest.StartWith(t, s.withUpstream(dir, keys))
			sent = append(sent, "with "+keys)
			post(t, s.network, edge, "with "+keys)
			awaitBodies(t, s.admin, "demo", sent...)
			awaitHealthy(t, edge)
			if notes := edge.Config().Notes(); len(notes) > 0 {
				t.Errorf("with %s: %q", keys, notes)
			}
			edge.Stop()
		}
		if c, err := s.withUpstream(dir, `namesrv: "other:9876"`).Loader.Load(); err != nil || agent.IsEnrolled(c) {
			t.Error("the identity overrides a name server that the operator has chosen")
		}
	})
}

func TestEdgeWithoutIdentityAndTokenDoesNotStart(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		for _, keys := range withoutToken {
			o := s.withUpstream(dir, keys)
			o.LastGood = filepath.Join(dir, "last-good.json")
			if _, err := node.Open(o); err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "mounted at /") {
				t.Fatalf("with %s: %v", keys, err)
			}
			if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
				t.Fatalf("with %s, the start has created %v", keys, files)
			}
		}
	})
}

func TestDamagedIdentityIsNoMissingDisk(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		s.runCore()
		edge := s.runEdge(dir, s.token("a"))
		awaitHealthy(t, edge)
		edge.Stop()
		file := filepath.Join(dir, enroll.DirName, "identity.json")
		fixture.WriteFile(t, file, "damaged")
		edge = nodetest.StartWith(t, s.withUpstream(dir, ""))
		post(t, s.network, edge, "1")
		awaitBodies(t, s.admin, "demo", "1")
		edge.Stop()

		fixture.WriteFile(t, file, "damaged")
		fixture.WriteFile(t, file+".bak", "damaged")
		edge = nodetest.StartWith(t, s.withUpstream(dir, enrolledURL))
		post(t, s.network, edge, "2")
		awaitReason(t, edge, "has no certificate")
		edge.Stop()
		edge = nodetest.StartWith(t, s.withUpstream(dir, "token: "+s.token("a").Text()))
		awaitBodies(t, s.admin, "demo", "1", "2")
		awaitHealthy(t, edge)
	})
}

// A reload with a health window reads the edge's problems while it holds the reloader's lock.
func TestJoinedEdgeReloadsWithAHealthWindow(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		keys := "token: " + s.token("a").Text()
		o := s.withUpstream(t.TempDir(), keys)
		edge := nodetest.StartWith(t, o)
		awaitHealthy(t, edge)
		fixture.WriteFile(t, o.Loader.File, "sidecar: {upstreams: {core: {kind: rocketmq, timeout: 11s, "+keys+"}}}")
		response := httptest.NewRecorder()
		edge.ControlHandler().ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/v1/reload", nil))
		if response.Code != http.StatusOK || !strings.Contains(edge.Log.String(), "on_trial=true") {
			t.Errorf("the reload responds %d: %s", response.Code, response.Body)
		}
	})
}
