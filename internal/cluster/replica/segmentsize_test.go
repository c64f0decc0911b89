package replica

import (
	"strings"
	"testing"
)

func TestEmptySlaveAdoptsTheSegmentSize(t *testing.T) {
	for name, size := range map[string]int64{"smaller": 16 << 10, "larger": 128 << 10} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 1, func(g *group, h []*host) {
				h[1].o.Store.SegmentBytes = size
				h[0].start()
				h[0].awaitState(Serving)
				large := strings.Repeat("x", 20<<10) // more than the smaller segment
				sent := h[0].sendMany(large, 4)
				h[1].start()
				g.awaitInSync(h[0], h[1])
				h[1].stop()
				sent = append(sent, h[0].sendMany(large+"b", 4)...)
				h[1].start()
				g.awaitInSync(h[0], h[1])
				h[1].wantMessages(sent)
			})
		})
	}
}
