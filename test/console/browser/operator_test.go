package browser

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

const zonedTime = `\d{4}-\d\d-\d\d \d\d:\d\d:\d\d \+05:30`

// An operator uses the console of a core with two edges. The upstream of its photos rejects them, and that of its readings is down.
type operator struct {
	*browser
	core         securedCore
	shop1, shop2 edge
	console      string
}

func TestAnOperatorFindsAndRepairs(t *testing.T) {
	t.Parallel()
	for way, reach := range map[string]func(*testing.T, string) string{
		"directly":         func(_ *testing.T, console string) string { return console },
		"TLS behind nginx": behindNginx,
	} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			hub := newCore(t).start(t, "broker.max_message=1KiB")
			core := startSecuredCore(t, "broker.max_message=4MiB",
				"broker.upstreams={hub: {namesrv: ["+hub.namesrv+"]}, database: {url: 'http://"+harness.FreeAddr(t)+"/in'}}",
				"broker.routes=[{topics: [photos], upstream: hub}, {topics: [readings], upstream: database}]")
			shop := func(id string) edge {
				return edge{nodetest.StartWith(t, core.edgeOptions(t, t.TempDir(), id, fleet.Manage))}
			}
			o := operator{core: core, shop1: shop("shop-1"), shop2: shop("shop-2"), console: reach(t, core.console())}
			for name, steps := range map[string]func(operator){
				"replay": operator.replay, "search": operator.search, "large body": operator.openLargeBody,
				"least rights": operator.readWithLeastRights, "figures": operator.readFigures, "commands": operator.sendCommands,
			} {
				t.Run(name, func(t *testing.T) {
					o.browser = newBrowser(t)
					_, err := chromedp.Call(o.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"})
					must(t, err)
					steps(o)
				})
			}
		})
	}
}

func (o operator) visitAs(user, page string) {
	o.t.Helper()
	o.open(strings.Replace(o.console, "//", "//"+user+":"+user+"-secret@", 1) + "#/" + page)
}

func (o operator) visit(page string) {
	o.t.Helper()
	o.visitAs("root", page)
}

// fill types into a field, instead of its text.
func (o operator) fill(name, keys string) {
	o.t.Helper()
	o.until(fmt.Sprintf(`(e => (e?.focus(), e?.select(), e))(document.querySelector("input[name=%s]"))`, name))
	o.do(chromedp.KeyEvent(keys))
}

func (o operator) replay() {
	photo := line{Body: strings.Repeat("too large ", 200), Ordering: "camera-3"}
	o.shop1.send(o.t, "photos", photo, photo, photo)
	o.visit("dead-letters?q=camera-3")
	o.seeRows(3)
	o.see("tbody", "^#1 refused "+zonedTime+" "+zonedTime+" shop-1 photos camera-3 hub ")
	const place = `(r => [r.x + r.width / 2, r.y + r.height / 2])(document.querySelector("tbody tr:nth-child(2) button").getBoundingClientRect())`
	at := run(o.browser, chromedp.Evaluate[[2]float64](place))
	o.do(chromedp.MouseClickXY(at[0], at[1]))
	o.seeText("The upstream has refused dead letter 2 again")
	if now := run(o.browser, chromedp.Evaluate[[2]float64](place)); now[1] != at[1] {
		o.t.Errorf("the note has moved the button from %v to %v", at, now)
	}
	o.until("(window.posts = 0, (real => window.fetch = (url, options) => (posts += options.method === 'POST', real(url, options)))(fetch))")
	o.do(chromedp.MouseClickXY(at[0], at[1], chromedp.ClickCount(2))) // a double click whose first half was answered at once
	o.see("tbody", "^#1 refused 2.* #2 refused again .* #3 refused 2")
	o.checkLayout("refused-again")
	o.until(`(document.querySelectorAll("tbody button:not(.bad)").forEach(b => b.click()), true)`) // only the first acts
	if posts := run(o.browser, chromedp.Evaluate[int]("posts")); posts != 1 {
		o.t.Errorf("%d actions, want 1", posts)
	}
	o.see("tbody", "^#1 refused again ")

	o.visit("topic?name=photos&key=camera-3")
	o.see(`section[aria-label="Messages"] tbody`, "^(.* shop-1 too large .* camera-3 .*){3}$")
}

func (o operator) search() {
	o.shop1.send(o.t, "doors", line{Body: "opened", Key: "door"}, line{Body: "locked", Ordering: "door"})
	o.visit("topic?name=doors")
	o.seeFigure("Messages", "2")
	o.shop2.send(o.t, "doors", slices.Repeat([]line{{Body: "closed", Key: "door"}}, 70)...)
	o.seeFigure("Messages", "72")
	o.fill("key", "door"+kb.Enter)
	o.seeText("from the index of ids and keys, which may have more")
	o.fill("edge", "shop-1"+kb.Enter)
	o.seeRows(1)
	o.see("tbody", "^"+zonedTime+" "+zonedTime+" shop-1 opened door ")
	o.click("Search ordering keys too")
	o.seeRows(2)
	o.checkLayout("search")

	o.clickFirstRow()
	o.see(`section[aria-label="Details"]`, "Born "+zonedTime+" Stored "+zonedTime)
	id, body := o.text("td code"), o.text("pre")
	o.click("Topics")
	o.fill("key", id+kb.Enter)
	o.see("tbody", " doors shop-1 "+body)
	o.checkLayout("search-all")
	o.fill("key", "absent"+kb.Enter)
	o.seeText("No message in the topics that you may read has this key or id")
}

func (o operator) openLargeBody() {
	body, dir := "<script>alert(1)</script>"+strings.Repeat("large ", 1<<20/6), o.t.TempDir()
	o.shop1.send(o.t, "files", line{Body: body})
	_, err := chromedp.Call(o.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir, EventsEnabled: new(true)})
	must(o.t, err)
	downloads := chromedp.Events(o.ctx, cdpbrowser.DownloadProgress)
	o.visit("topic?name=files")
	o.seeFigure("Messages", "1")
	o.see("tbody", "large")
	o.clickFirstRow()
	o.see("main", "Properties .* Body Download Only the beginning")
	o.click("Download")
	for progress, err := range downloads {
		if must(o.t, err); progress.State != "inProgress" {
			break
		}
	}
	files, err := filepath.Glob(filepath.Join(dir, "files-*.bin"))
	if must(o.t, err); len(files) != 1 {
		o.t.Fatalf("downloaded %v", files)
	}
	if saved, err := os.ReadFile(files[0]); err != nil || string(saved) != body {
		o.t.Errorf("the download has %d of %d bytes: %v", len(saved), len(body), err)
	}
}

func (o operator) readWithLeastRights() {
	root, err := client.Connect(o.t.Context(), client.Options{NameServers: []string{o.core.namesrv}, AccessKey: "root", SecretKey: "root-secret", CallTimeout: hangTimeout})
	must(o.t, err)
	defer func() { _ = root.Close() }()
	for _, request := range []*protocol.Command{
		protocol.NewRequest(protocol.AuthCreateUser, &protocol.UserRequest{Username: "clerk"}, []byte(`{"password": "clerk-secret", "userType": "Normal"}`)),
		protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:clerk"}, []byte(`{"subject": "User:clerk", "policies": [{"policyType": "Custom", "entries": [
			{"resource": "Cluster:DefaultCluster", "actions": ["Get"], "decision": "Allow"}, {"resource": "Topic:sales", "actions": ["Sub"], "decision": "Allow"}]}]}`)),
	} {
		_, err = root.CallOK(o.t.Context(), o.core.Addr(nodetest.Broker), request)
		must(o.t, err)
	}
	o.shop1.send(o.t, "sales", line{Body: "two apples"})
	o.visitAs("clerk", "topics")
	o.click("sales")
	o.see("tbody", "two apples")
	o.checkLayout("least-rights")
	o.clickFirstRow()
	o.see("pre", "^two apples$")
	o.visitAs("clerk", "topic?name=commands")
	o.seeText("user clerk may not read the topic commands: that needs the action Sub or Get on it")
}

func (o operator) readFigures() {
	report := fleet.Report{Edge: "shop-3", Figures: fleet.Figures{Version: "1.4.0", Status: "ok", Forwarding: "online", Undelivered: 466, Interval: hangTimeout}}
	must(o.t, o.core.Broker().Edges().Report(report, fleet.Peer{Addr: netip.MustParseAddr("10.0.0.7"), User: "shop-3"}))
	o.shop1.send(o.t, "readings", readings(600)...)
	o.visit("overview")
	o.see(`[data-step="database"]`, " 600 waiting for it")
	o.see(`[data-step="Edges"]`, `^Edges [\d,]+ waiting, as reported up to \w+ ago Those that have arrived since then count at the core too`)
	o.checkLayout("age-of-figures")
}

func (o operator) sendCommands() {
	const commands = `section[aria-label="Commands"]`
	o.visit("edge?id=shop-2")
	o.see(commands, "^Commands Send")
	o.visit("edge?id=shop-1")
	o.see("h1", "shop-1")
	o.until(`(real => window.fetch = async (url, options) => {
		const response = await real(url, options);
		if (options.method !== "POST") return response;
		window.fetch = real;
		throw new TypeError("the response is lost");
	})(fetch)`)
	o.fill("body", "open"+kb.Enter)
	o.see(commands, "Cannot send: .* The core may have stored it")
	o.click("Send")
	o.see(commands, "The core had already stored the command")
	o.until(`document.querySelector('` + commands + ` tbody').rows.length === 1`)
	o.fill("body", "open"+kb.Enter) // on purpose this time
	o.until(`document.querySelector('` + commands + ` tbody').rows.length === 2`)

	o.fill("ttl", "10m")
	o.fill("body", "close")
	o.until("!history.back()")
	o.see("h1", "shop-2")
	o.until(`[...document.querySelectorAll("form input")].map(e => e.value).join() === ","`)
}
