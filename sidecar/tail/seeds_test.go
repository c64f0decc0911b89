package tail

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memfs"
)

var (
	seeds     = flag.Uint64("seeds", 30, "number of random histories in the model tests")
	firstSeed = flag.Uint64("first-seed", 0, "seed of the first of those histories")
)

// eachSeed runs a subtest for each seed that the flags select.
func eachSeed(t *testing.T, test func(t *testing.T, seed uint64)) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the heap is so small that each seed would collect it several times
	for n := range *seeds {
		seed := *firstSeed + n
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// makeReproducible takes the machine's speed out of a test: the input's clock moves only with ahead, and birth
// times are simulated. It also keeps the positions in memory.
func (h *host) makeReproducible(seed uint64) {
	began := h.fileTime
	h.now = func() time.Time { return began }
	h.births = &birthClock{t: h.t, perTick: []int64{1, 3, 100}[seed%3], times: map[inode]int64{}}
	h.o.FS, h.o.Dir = memfs.New().Mount(func(memfs.Op) error { return nil }), "/state"
	h.must(h.o.FS.MkdirAll(h.o.Dir))
}

// A birthClock gives files their birth times. Like the kernel's clock it advances in ticks, so several files can get the same.
type birthClock struct {
	t       testing.TB
	perTick int64 // files that are created in one tick
	created int64
	times   map[inode]int64
}

func (c *birthClock) inodeOf(f *os.File) inode {
	s, err := statusOfOpen(f)
	if err != nil {
		c.t.Fatal(err)
	}
	return s.inode
}

func (c *birthClock) record(f *os.File) {
	c.times[c.inodeOf(f)] = 1 + c.created/c.perTick
	c.created++
}

func (c *birthClock) of(f *os.File) int64 { return c.times[c.inodeOf(f)] }

// pass ends the tick in which a file was created.
func (c *birthClock) pass(f *os.File) { c.created = max(c.created, c.of(f)*c.perTick) }
