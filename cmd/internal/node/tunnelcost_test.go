package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// The bodies would shrink on their own, but far less than in the tunnel's context.
func TestLiveReadingsAreCompressedByTheirTunnel(t *testing.T) {
	fixture.Slow(t)
	for _, pause := range []time.Duration{time.Second, 100 * time.Millisecond, 20 * time.Millisecond} { // alone, and with more or fewer others
		fixture.Bubble(t, func(t *testing.T) {
			const count = 100
			s := newGatewaySite(t)
			s.startCore()
			edge := s.startEdge(t.TempDir(), "wss://core.example.com")
			for i := range count {
				post(t, s.network, edge, fmt.Sprintf(`{"device": "pump-7", "state": "running", "serial": "%0200d"}`, i))
				time.Sleep(pause)
			}
			time.Sleep(time.Second)
			sent := edge.Sidecar().Status().Upstreams[0].Sender
			if each := sent.WireBytes / count; sent.Stored != count || each < 10 || each > 40 {
				t.Errorf("%d readings that are %v apart have taken %d bytes each", sent.Stored, pause, each)
			}
		})
	}
}
