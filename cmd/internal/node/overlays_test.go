package node_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestBothHostsOfAPairHaveTheOverlay(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		p := newSecuredPair(t)
		p.start(upstreamKey+"token="+p.newToken("site", 1).Text(), "sidecar.remote=manage", "reload.window=5s")
		master, _ := p.roles()
		p.forward(master)
		_, err := p.core.Broker().Edges().Manager().Start(t.Context(), fleet.Rollout{Edges: []string{"site"}, Text: "sidecar.upstreams.core.rate: 1MiB"})
		must(t, err)
		time.Sleep(20 * time.Second)
		for _, h := range p.hosts[:2] {
			if rate := h.Config().Sidecar.Upstreams["core"].Rate; rate != 1<<20 {
				t.Errorf("a host has the rate %s", rate)
			}
		}
		p.forwardThroughBoth()
	})
}
