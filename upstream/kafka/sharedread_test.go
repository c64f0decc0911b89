package kafka

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// Reads take turns, so one for each source would delay a start by that many round trips.
func TestSourcesThatOpenTogetherShareOneRead(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newRig(t).start(new(forwardtest.NoteStore), "")
		forwardtest.SendAll(t, d, forwardtest.Spooled(0, 1))
		for range 2 { // an earlier read does not count
			before := d.cursors.reads.Load()
			var sources sync.WaitGroup
			d.cursors.reading.Lock()
			for range 20 {
				sources.Go(func() {
					if _, err := d.cursors.final(t.Context(), "edge", "name", false, cursorRecord{}); err != nil {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
			d.cursors.reading.Unlock()
			sources.Wait()
			if reads := d.cursors.reads.Load() - before; reads != 1 {
				t.Errorf("%d reads, want 1", reads)
			}
		}
	})
}
