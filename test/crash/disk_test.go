//go:build system

package crash

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// A disk is a lossy disk with one store.
type disk struct {
	*harness.LossyDisk
	dir string
}

func newDisk(t *testing.T) *disk {
	t.Helper()
	d := harness.NewLossyDisk(t, newRand(t.Name()+" disk"), "data")
	return &disk{d, filepath.Join(d.Mountpoint, "data")}
}

// A tally sums up what a series of cuts did.
type tally struct {
	cuts, acked, lost int
	ready, slowest    time.Duration
}

func (c *tally) started(took time.Duration) {
	c.cuts++
	c.ready += took
	c.slowest = max(c.slowest, took)
}

func (c *tally) report(t *testing.T) {
	t.Helper()
	if c.cuts > 0 {
		t.Logf("%d cuts, %d messages acknowledged, %d lost, none doubled; ready after %v on average, %v at most", c.cuts, c.acked, c.lost,
			(c.ready / time.Duration(c.cuts)).Round(time.Millisecond), c.slowest.Round(time.Millisecond))
	}
}
