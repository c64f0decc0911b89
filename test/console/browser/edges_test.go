package browser

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// saveFleet gives a core that has not started a list of 5,000 edges, of which 13 are quiet, 16 have dead letters
// and 3 are full.
func saveFleet(t *testing.T, c *core) {
	t.Helper()
	edges := make([]fleet.Edge, 5000)
	for i := range edges {
		e := &edges[i]
		*e = fleet.Edge{ID: fmt.Sprintf("shop-%04d", i), Address: fmt.Sprintf("10.%d.%d.7", i/250, i%250), State: fleet.Online}
		e.Figures = &fleet.Figures{Version: "1.4.0", Forwarding: "online", Status: "ok", Interval: time.Hour}
		switch {
		case i%400 == 7:
			e.State, e.Silent, e.ReportAge, e.Backlog = fleet.Quiet, 26*time.Hour, 26*time.Hour, int64(i)
		case i%310 == 200:
			e.Status, e.Problem, e.DeadLetters = "degraded", "dead-letters", 3
		case i%1700 == 900:
			e.Status, e.Problem, e.Backlog, e.OldestAge = "refusing", "store-full", int64(100*i), 3*time.Hour
		}
	}
	text, err := json.Marshal(map[string]any{"saved_at": time.Now(), "edges": edges})
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(c.dir, "broker", "config")
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	fixture.WriteFile(t, filepath.Join(dir, "edges.json"), string(text))
}

func TestTheEdgesThatNeedAttentionComeFirst(t *testing.T) {
	t.Parallel()
	core := newCore(t)
	saveFleet(t, core)
	core.start(t)
	const markup = "<img/src=x>"
	for _, f := range []fleet.Figures{
		{Version: "1.4.0", Status: "ok"},
		{Version: markup, Status: "degraded", Problem: "stream-full", OtherProblems: markup, Backlog: 800, Undelivered: 800, Gaps: 1, Lost: 40, LossMark: 7},
	} {
		f.Forwarding, f.Interval = "online", time.Hour
		if err := core.Broker().Edges().Report(fleet.Report{Edge: "shop-4999", Figures: f}, fleet.Peer{Addr: netip.MustParseAddr("10.19.249.7"), User: markup}); err != nil {
			t.Fatal(err)
		}
	}
	b := newBrowser(t)
	b.open(core.console())
	b.seeText("33 of 5,000 edges need attention.")
	b.checkLayout("fleet-overview")

	b.click("Show edges")
	b.see("tbody", "^shop-4999 Lost messages, .* 'sluice gaps' .* shop-4300 Rejects messages: its store is full .* shop-4807 No contact for 1d2h .* Has dead letters .* shop-0000 None")
	b.checkLayout("fleet")
	b.click("quiet 13")
	b.seeRows(13)
	b.clickFirstRow()
	b.seeFigure("Undelivered", "4,807")
	b.until(chartsHaveData)
	b.checkLayout("quiet-edge")

	b.open(core.console() + "#/edge?id=shop-4999")
	b.see(`section[aria-label="Problems"]`, "^Lost messages.* a stream is full .* Reports "+markup)
	b.see(`section[aria-label="History"]`, "Lost messages .* Began: Rejects messages.* Changed from version 1.4.0 to "+markup)
	b.seeFigure("Lost", "40")
	b.until(`!document.querySelector("main img") && ` + chartsHaveData)
	b.checkLayout("edge")
}

const chartsHaveData = `(lines => lines.length > 0 && lines.every(l => l.getAttribute("d")))([...document.querySelectorAll(".chart .line")])`
