package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// The body would shrink on its own, but far less than in the tunnel's context.
func TestASingleReadingIsCompressedByItsTunnel(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const count = 100
		s := newGatewaySite(t)
		s.startCore()
		edge := s.startEdge(t.TempDir(), "wss://core.example.com")
		for i := range count {
			post(t, s.network, edge, fmt.Sprintf(`{"device": "pump-7", "state": "running", "serial": "%0200d"}`, i))
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Second)
		sent := edge.Sidecar().Status().Upstreams[0].Sender
		if each := sent.WireBytes / count; sent.Stored != count || each < 10 || each > 40 {
			t.Errorf("%d readings have taken %d bytes each", sent.Stored, each)
		}
	})
}
