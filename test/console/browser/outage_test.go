package browser

import (
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const upstreamsTable = `section[aria-label="Upstreams"]`

func TestOverviewFollowsOutageAndDrain(t *testing.T) {
	t.Parallel()
	core := newCore(t).start(t)
	options := edgeOptions(t, core, "sidecar.upstreams.core.batch.messages=64", "sidecar.streams=[{name: default, compression: none}]")
	options.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
	limitRate := func(rate string) {
		fixture.WriteFile(t, options.Loader.File, "sidecar: {upstreams: {core: {rate: "+rate+"}}}")
	}
	limitRate("40KiB")
	edge := edge{nodetest.StartWith(t, options)}
	b := newBrowser(t)
	b.open(edge.console())

	edge.send(t, "readings", readings(100)...)
	b.seeFigure("Forwarded", "100")
	b.seeFigure("Time to drain", "caught up")
	b.see("#node", "ok$")

	core.Stop()
	for range 30 {
		edge.send(t, "readings", readings(1000)...)
	}
	b.seeFigure("Backlog", "30,000")
	b.seeFigure("Time to drain", "not draining")
	b.see(upstreamsTable, "core offline 30,000 .*refused")
	b.see("#node", "degraded$")
	b.see(`section[aria-label="Problems"]`, `^upstream core is offline: connection refused by \S+ \[upstream-offline\] .* Detail$`)
	b.checkLayout("outage")
	b.until(`document.querySelector(".note details").open = true`)
	b.until("!performance.clearResourceTimings()")
	b.until(requests("api/overview") + " >= 2") // a refresh leaves the detail open
	b.see(".note details", "dial tcp")

	core.start(t)
	b.seeFigure("Time to drain", `\d+m\d\ds|\d+s`)
	b.see(".legend.series-1", "^forwarded [1-9]")
	b.checkLayout("drain")

	limitRate("0")
	if _, err := edge.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.seeFigure("Backlog", "0")
	b.seeFigure("Forwarded", "30,100")
	b.see(upstreamsTable, "core online 0 ")
	// The chart keeps the outage: its axis ends at 40,000, and its line rises to three quarters and returns to 0.
	b.see(".chart:nth-child(2) .y-axis", "^40,000 20,000 0$")
	b.until(`/,25\.0 .*,100\.0$/.test(document.querySelector('svg[aria-label="Backlog"] .line').getAttribute("d"))`)

	b.open(core.console())
	b.seeFigure("Brokers", "1")
	b.until(chartsHaveData)
	b.checkLayout("core")
	b.click("Edges")
	b.see("tbody", "^shop-7 ")
	b.seeText("1 edge")
	b.checkLayout("edges")
}

func TestPageSaysWhenItsNodeIsGoneAndRecovers(t *testing.T) {
	t.Parallel()
	core := newCore(t).start(t)
	b := newBrowser(t)
	b.open(core.console())
	b.seeFigure("Stored", "0")

	core.Stop()
	b.until(`!document.getElementById("alert").hidden`)
	b.see("#alert", "out of date")

	core.start(t, "broker.name=renamed")
	b.seeText("Broker renamed")
	b.until(`document.getElementById("alert").hidden`)
}
