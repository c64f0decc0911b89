package browser

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func TestOverviewOfACoreShowsWhereMessagesWait(t *testing.T) {
	t.Parallel()
	hub := newCore(t)
	core := newCore(t).start(t, "broker.store.segment=1MiB", "broker.store.max_bytes=8MiB", "broker.max_message=64KiB",
		"broker.upstreams={hub: {namesrv: ["+hub.namesrv+"], backoff: {min: 50ms, max: 200ms}}, archive: {url: 'http://"+harness.FreeAddr(t)+"/in'}}",
		"broker.routes=[{topics: [readings], upstream: hub}]")
	edge := startEdge(t, core, "sidecar.upstreams.core.batch.messages=64")
	lines := readings(1000)
	for i := range lines {
		lines[i].Body += strings.Repeat(" ", 1000)
	}
	for range 10 {
		edge.send(t, "readings", lines...)
	}
	edge.send(t, "misspelt", lines[:3]...)

	b := newBrowser(t)
	b.open(core.console())
	b.see(`[data-step="Edges"]`, `^Edges [1-9][\d,]+ waiting.* 1 of 1 edge needs attention.* upstream-full 1$`)
	b.see(`[data-step="Core broker-a"]`, `[1-9][\d,]+ waiting for upstreams Short of space: edges have to wait 3 messages without a route`)
	b.see(`[data-step="hub"]`, `^hub offline 0 forwarded since the start [1-9][\d,]+ waiting for it .*connection refused`)
	b.see(`[data-step="archive"]`, `^archive unverified 0 forwarded since the start$`)
	b.checkLayout("shortage")

	b.click("Topics")
	b.click("readings")
	b.see(`section[aria-label="Forwarding"]`, "hub offline")
	b.click("Gaps")
	b.seeText("No message has been dropped.")
	b.click("Dead letters")
	b.checkLayout("dead-letters-of-a-core")

	hub.start(t)
	b.click("Overview")
	b.see(`[data-step="hub"]`, `^hub online 10,000 forwarded since the start$`)
}
