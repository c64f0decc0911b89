package edgerole

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const (
	webUpstream = "sidecar.upstreams.web={kind: http, url: 'http://10.0.0.1:8099/in'}"
	toWeb       = "sidecar.routes: [{topics: ['*'], upstream: core}, {topics: [t], upstream: web%s}]"
)

// A webServer is the upstream web. It rejects the messages that contain "new" until it is repaired.
type webServer struct {
	repaired atomic.Bool
	accepted atomic.Int32
}

func (c *core) startWeb() *webServer {
	w := new(webServer)
	listener, err := c.host.Listen("10.0.0.1:8099")
	fixture.Must(c.t, err)
	server := &http.Server{ReadHeaderTimeout: time.Hour, Handler: http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a broken request counts as empty
		if strings.Contains(string(body), "new") && !w.repaired.Load() {
			out.WriteHeader(http.StatusUnprocessableEntity)
		} else if len(body) > 0 {
			w.accepted.Add(1)
		}
	})}
	go func() { _ = server.Serve(listener) }() // it ends with Close
	c.t.Cleanup(func() { _ = server.Close() })
	return w
}

// wantListed waits until the list shows an edge with a version and the codes of its problems.
func (c *core) wantListed(edge, want string) {
	c.t.Helper()
	var got string
	for range 100 {
		time.Sleep(10 * time.Second)
		e := c.listed(edge)
		got = e.ConfigLabel
		for _, p := range e.Problems {
			got += " " + p.Code
		}
		if got == want {
			return
		}
	}
	c.t.Fatalf("%s is listed with %q, want %q", edge, got, want)
}

func TestLateEdgeTriesAgainWhenItsCauseIsGone(t *testing.T) {
	fixture.Slow(t)
	const ownTopic = "sidecar.downlinks.d: {upstream: core, from: 'orders-{edge}'}"
	for name, c := range map[string]struct {
		text   string
		repair func(c *core, late *managedShop)
	}{
		"a topic": {ownTopic, func(c *core, _ *managedShop) { c.admin.must(send(protocol.SendMessageV2, "orders-late", "x")) }},
		"a topic of another broker group": {ownTopic, func(c *core, _ *managedShop) {
			c.admin.callAt(secondBroker, send(protocol.SendMessageV2, "orders-late", "x"))
		}},
		"a right": {"sidecar.routes: [{topics: [u, '*'], upstream: core}]", func(c *core, _ *managedShop) {
			c.update(enroll.Update{Send: []string{"t", "u"}}, "late")
		}},
		"its own file": {"sidecar.upstreams.web.rate: 1MiB", func(_ *core, late *managedShop) {
			late.Stop()
			late.run(webUpstream)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := &managedShop{core: startCluster(t)}
				s.core.admin.must(send(protocol.SendMessageV2, "orders-shop", "x"))
				s.shop = s.core.joinShop(&enroll.Identity{Edge: "shop", Send: []string{"*"}, Receive: []string{"orders-*"}}, managed, webUpstream)
				time.Sleep(10 * time.Second)
				v := s.begin(fleet.Rollout{Text: c.text})
				wantText(t, s.await(), "done")
				time.Sleep(5 * time.Second)

				late := &managedShop{core: s.core, dir: t.TempDir()}
				token := s.core.token(&enroll.Identity{Edge: "late", Send: []string{"t"}, Receive: []string{"orders-*"}})
				late.run("sidecar.routes=[{topics: [t], upstream: core}]", "sidecar.upstreams.core.token="+token.Text())
				s.core.wantListed("late", "own file rollout-failed")
				all := s.core.Broker().Edges().Manager().Rollouts()
				wantText(t, fmt.Sprint(all[0].Failures([]fleet.Edge{s.core.listed("late").Edge})), "{late r")
				attempts := strings.Count(late.Log.String(), "change requested")
				time.Sleep(time.Minute)
				if n := strings.Count(late.Log.String(), "change requested"); n != attempts {
					t.Errorf("the edge has got %d more orders although nothing has changed", n-attempts)
				}
				wantText(t, s.await(), "done")
				c.repair(s.core, late)
				s.core.wantListed("late", string(v))
			})
		})
	}
}

func TestLateEdgeTriesAgainWhenAnUpstreamIsBack(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const reachable = "sidecar.upstreams.web={kind: rocketmq, namesrv: ['10.0.0.1:1']}"
		s := startManaged(t, reachable)
		v := s.begin(fleet.Rollout{Text: fmt.Sprintf(toWeb, "")})
		wantText(t, s.await(), "done") // it has no message for that upstream
		time.Sleep(5 * time.Second)

		s.Stop()
		late := s.core.joinShop(identity("late"), managed, webUpstream)
		late.send("t", "x")
		s.core.wantListed("late", "own file rollout-failed")
		web := s.core.startWeb()
		s.core.wantListed("late", string(v))
		if n := web.accepted.Load(); n != 1 {
			t.Errorf("the server has %d messages, want 1", n)
		}
	})
}

func TestCorrectedServerGetsEachMessageOnce(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t, webUpstream)
		web := s.core.startWeb()
		for _, body := range []string{"old", "new", "new", "new", "new"} {
			s.send("t", body)
		}
		r := fleet.Rollout{Text: fmt.Sprintf(toWeb, "")}
		if cause := s.roll(r); cause == "done" {
			t.Fatal("a route whose messages are rejected has passed")
		}
		web.repaired.Store(true)
		wantText(t, s.roll(r), "done")
		replay := fleet.Call{Edge: "shop", Method: "POST", Path: "/v1/dlq/replay"}
		fixture.Must(t, fleet.Transport(s.core.admin.caller().Send).Do(t.Context(), replay, struct{}{}, nil))
		if left := s.after(time.Minute).Remaining().Total; left > 0 || web.accepted.Load() != 5 {
			t.Errorf("%d messages are left, and the server has accepted %d of 5", left, web.accepted.Load())
		}
	})
}

func TestOldFaultsDoNotCountAgainstAnOverlay(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t, webUpstream, "sidecar.routes=[{topics: ['*'], upstream: core}, {topics: [t], upstream: web}]", "reload.window=5s")
		s.core.startWeb()
		s.send("denied", "waits")
		s.send("t", "new")
		time.Sleep(time.Minute)
		for i := range 6 {
			s.send("t", "new") // an acknowledgement hides the denial for a moment
			text := "sidecar.upstreams.core.daily_budget: %dGiB"
			if i%2 == 1 {
				text = "sidecar.routes: [{topics: ['*'], upstream: core, set: [n=%d]}, {topics: [t], upstream: web, set: [n=1]}]"
			}
			wantText(t, s.roll(fleet.Rollout{Text: fmt.Sprintf(text, i+1)}), "done")
		}
	})
}

func TestRoutesWithoutMessagesNeedAllowDrop(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t, webUpstream, "sidecar.routes=[{topics: [t], upstream: core}, {topics: [alarm, 'fire-*'], upstream: web}]", "reload.window=1s")
		s.core.startWeb()
		for _, c := range [][2]string{
			{"{topics: ['fire-*'], upstream: web}", "no route forwards alarm"},
			{"{topics: [alarm, fire-1], upstream: web}", "no route forwards fire-*"},
			{"{topics: [fire-1], upstream: web, filter: 'a = 1'}, {topics: ['*'], upstream: web}", "a new filter keeps messages of fire-1"},
			{"{topics: [alarm, 'f*'], upstream: web}", "done"},
		} {
			wantText(t, s.roll(fleet.Rollout{Text: "sidecar.routes: [{topics: [t], upstream: core}, " + c[0] + "]"}), c[1])
		}
	})
}

func TestRestoredCoreLeavesARollBackAlone(t *testing.T) {
	fixture.Slow(t)
	for _, hadIt := range []bool{true, false} {
		fixture.Bubble(t, func(t *testing.T) {
			s, backup := startManaged(t, "reload.window=1s"), filepath.Join(t.TempDir(), "backup")
			if !hadIt {
				s.Stop()
			}
			v := s.begin(fleet.Rollout{Text: goodOverlay})
			time.Sleep(10 * time.Second)
			s.Stop()
			s.core.Stop()
			fixture.Must(t, os.CopyFS(backup, os.DirFS(s.core.dir)))
			s.core.start()
			s.begin(fleet.Rollout{Undoes: v})
			s.run("reload.window=1s")
			time.Sleep(20 * time.Second)
			s.core.Stop()
			s.core.second.Stop() // it would pass on the later roll-out
			s.core.startSecondGroup()
			s.core.dir = backup
			s.core.start()
			s.core.wantListed("shop", "own file config-unknown")
			s.wantRate("0")
			s.begin(fleet.Rollout{Undoes: v})
			s.core.wantListed("shop", "own file")
		})
	}
}
