package scale

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

const pageSize = 4096

// A writeCounter counts synced pages by top-level name in a store. A page that is written twice
// between two syncs of its file counts once, because the disk gets it once.
type writeCounter struct {
	root string

	mu     sync.Mutex
	dirty  map[string]map[int64]bool // page numbers by path
	counts map[string]writeCount
}

type writeCount struct{ pages, syncs int64 }

func newWriteCounter(root string) *writeCounter {
	return &writeCounter{root: root, dirty: map[string]map[int64]bool{}, counts: map[string]writeCount{}}
}

// observe is a file system hook that counts a call and never fails it.
func (c *writeCounter) observe(op faultfs.Op) *faultfs.Fault {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch op.Kind {
	case faultfs.Write:
		if c.dirty[op.Name] == nil {
			c.dirty[op.Name] = map[int64]bool{}
		}
		for page := op.Off / pageSize; page*pageSize < op.Off+int64(op.Len); page++ {
			c.dirty[op.Name][page] = true
		}
	case faultfs.Sync, faultfs.SyncDir:
		name := "directories"
		if below, ok := strings.CutPrefix(op.Name, c.root+"/"); ok {
			name, _, _ = strings.Cut(below, "/")
		}
		c.counts[name] = writeCount{c.counts[name].pages + int64(len(c.dirty[op.Name])), c.counts[name].syncs + 1}
		delete(c.dirty, op.Name)
	}
	return nil
}

func (c *writeCounter) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.counts)
}

func (c *writeCounter) total() (sum writeCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.counts {
		sum.pages += n.pages
		sum.syncs += n.syncs
	}
	return sum
}

// perMessage lists the counts by name, divided by the number of messages.
func (c *writeCounter) perMessage(messages int64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var list []string
	for _, name := range slices.Sorted(maps.Keys(c.counts)) {
		n := c.counts[name]
		list = append(list, fmt.Sprintf("%s %.2f pages, %.2f syncs", name, float64(n.pages)/float64(messages), float64(n.syncs)/float64(messages)))
	}
	return strings.Join(list, "; ")
}
