package browser

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	liveSection = `section[aria-label="Live status"]`
	onlyRefresh = `[...document.querySelectorAll("main button:not(form *)")].map(b => b.innerText).join() === "Refresh"`
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A securedCore enrolls edges, and by default rejects messages of more than 1 KiB.
type securedCore struct {
	*core
	authority *enroll.Authority
}

func startSecuredCore(t *testing.T, settings ...string) securedCore {
	t.Helper()
	authority, err := enroll.NewAuthority()
	must(t, err)
	file := filepath.Join(t.TempDir(), "authority.pem")
	fixture.WriteFile(t, file, string(authority.PEM()))
	c := newCore(t)
	c.settings = append(c.settings, "gateway.listen="+harness.FreeAddr(t), "gateway.authority="+file,
		"access={authentication: true, authorization: true, admin: {user: root, password: root-secret}}")
	c.start(t, append([]string{"broker.max_message=1KiB"}, settings...)...)
	must(t, c.Broker().Topics().Update(topics.ReadWrite("commands", 1)))
	return securedCore{c, authority}
}

func (c securedCore) page(name string) string {
	return strings.Replace(c.console(), "//", "//root:root-secret@", 1) + "#/" + name
}

// edgeOptions returns those of an edge that enrolls, and takes commands.
func (c securedCore) edgeOptions(t *testing.T, dir, id string, mode fleet.Mode) nodetest.ProcessOptions {
	t.Helper()
	token, err := c.authority.NewToken(enroll.Claims{
		Addresses: []string{c.Addr(nodetest.Gateway)}, Edge: id, Uses: 1, Expires: time.Now().Add(time.Hour).Unix(), Send: []string{"*"}, Receive: []string{"commands"},
	})
	must(t, err)
	return nodetest.Options(nil, dir, "roles=sidecar", "reload={watch: false, window: 1s}", "sidecar.remote="+string(mode),
		"sidecar.max_message=4MiB", "sidecar.store.segment=64MiB",
		"sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0", "sidecar.downlinks.commands={upstream: core, from: commands}",
		"sidecar.upstreams.core.token="+token.Text(), "sidecar.upstreams.core.backoff={min: 50ms, max: 200ms}")
}

// troubledEdge starts an edge that has lost a state file and has three dead letters.
func (c securedCore) troubledEdge(t *testing.T, id string, mode fleet.Mode) edge {
	t.Helper()
	dir := t.TempDir()
	options := c.edgeOptions(t, dir, id, mode)
	nodetest.StartWith(t, options).Stop()
	offsets := filepath.Join(dir, "sidecar", "config", "consumerOffset.json")
	copies, err := filepath.Glob(offsets + "?*")
	must(t, err)
	for _, file := range append(copies, offsets) {
		fixture.WriteFile(t, file, "garbage")
	}
	e := edge{nodetest.StartWith(t, options)}
	large := line{Body: strings.Repeat("too large ", 200)}
	e.send(t, "photos", large, large, large)
	return e
}

// refreshUntil presses Refresh until the live status matches a regular expression.
func (b *browser) refreshUntil(pattern string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`(s => s && !s.querySelector("button").disabled && (new RegExp(%q).test(s.innerText.replace(/\s+/g, " ")) || s.querySelector("button").click()))(document.querySelector(%q))`,
		pattern, liveSection))
}

// requests returns an expression for the number of requests whose address contains a text.
func requests(text string) string {
	return fmt.Sprintf(`performance.getEntriesByType("resource").filter(r => r.name.includes(%q)).length`, text)
}

func TestAnEdgeIsRepairedFromTheCore(t *testing.T) {
	t.Parallel()
	core := startSecuredCore(t)
	shop := core.troubledEdge(t, "shop-1", fleet.Manage)
	b := newBrowser(t)
	b.open(core.page("edge?id=shop-1"))
	b.refreshUntil("'sluice status dismiss --edge shop-1'.* Dismiss losses .* core online .* commands online .* #3 refused")
	b.seeFigure("Configuration", "own file")
	b.until(`document.querySelector("input[name=body]").value = "<b>open</b>"`)
	b.click("Send")
	b.see(`section[aria-label="Commands"]`, "shop-1 stored <b>open</b>")
	b.checkLayout("live-edge")

	b.until("!performance.clearResourceTimings()")
	b.click("Dismiss losses")
	<-b.dialogs
	b.until(requests("api/edge?") + " >= 2")
	b.until(requests("api/edge/") + " === 0") // neither the timer nor the cancelled dialog has called the edge
	b.acceptDialogs.Store(true)
	b.click("Dismiss losses")
	b.seeText("Dismissed 1 problem.")
	b.see(liveSection, "as of (?!.*Dismiss losses)")

	core.Stop()
	core.start(t)
	b.click("Refresh")
	b.refreshUntil("Replay all")
	b.click("Replay")
	b.seeText("Queued 1 dead letter")
	b.refreshUntil("Reason #2 .* #3 (?!.*#1)")
	b.click("Replay all")
	b.refreshUntil("Refresh ok .* There are no dead letters.")

	b.click("Edges")
	for _, step := range []struct{ file, shown string }{
		{"log: {level: info}", "1-.... done 1 done"},
		{"sidecar: {upstreams: {absent: {rate: 1MiB}}}", "2-.... stopped 0 done, 1 failed Failed at shop-1: .*absent"},
	} {
		_, err := core.Broker().Edges().Manager().Start(t.Context(), fleet.Rollout{Edges: []string{"shop-*"}, Text: step.file, User: "root"})
		must(t, err)
		b.see(`section[aria-label="Roll-outs"]`, step.shown)
	}
	b.see(`td[data-label="Configuration"]`, "^1-")
	b.see("main", "shop-1 .* Roll-outs")
	b.checkLayout("rollouts")

	b.open(core.page("topic?store=broker&name=photos"))
	b.see(`td[data-label="Edge"] a[title]`, "shop-1")
	b.click("shop-1")
	b.until(`document.querySelector("input[name=edge]")?.value === "shop-1"`)
	b.checkLayout("messages-of-edge")
	b.click("Edges")
	b.seeText("Roll-outs")

	shop.Stop()
	b.click("shop-1")
	b.see(liveSection, "edge shop-1 is offline")
	b.see("main", "^shop-1 (reconnecting|stopped) (?!.*No problems)")
	b.seeFigure("Configuration", "1-....")
	b.until(onlyRefresh)
	b.checkLayout("offline-edge")
}

func TestAnEdgeThatAllowsNoChangeHasNoButtons(t *testing.T) {
	t.Parallel()
	core := startSecuredCore(t)
	b := newBrowser(t)
	for mode, shown := range map[fleet.Mode]string{
		fleet.Off:  "No live status: .* sidecar.remote: off",
		fleet.Read: "'sluice status dismiss' on the edge.* Read-only: the edge has sidecar.remote: read.* #3 refused",
	} {
		id := "shop-" + string(mode)
		core.troubledEdge(t, id, mode)
		b.open(core.page("edge?id=" + id))
		b.refreshUntil(shown)
		b.until(onlyRefresh)
		b.checkLayout(id)
	}
}

func TestAnOddLiveStatusStaysText(t *testing.T) {
	t.Parallel()
	core := newCore(t)
	saveFleet(t, core)
	b := newBrowser(t)
	b.open(core.start(t).console() + "#/edge?id=shop-0001")
	b.see(liveSection, "has not joined with a token")
	b.until(`(real => window.fetch = async (url, options) => {
		if (!url.pathname.endsWith("/live")) return real(url, options);
		const odd = "<img/src=x>\u202e" + "w".repeat(240);
		const list = {total: 9, items: [{id: 1, code: odd, sentence: odd, detail: odd, why: {sentence: odd, detail: odd}, fix: odd, name: odd, state: odd, topic: odd, upstream: odd}]};
		return Response.json({status: odd, health: list, upstreams: list, downlinks: list, dead_letters: list, dead_letters_error: odd});
	})(fetch)`)
	b.refreshUntil("<img/src=x>.* 8 more: sluice dlq list --edge shop-0001")
	b.until(`!document.querySelector("main img") && !document.body.innerText.includes("\u202e")`)
	b.checkLayout("odd-edge")
}
