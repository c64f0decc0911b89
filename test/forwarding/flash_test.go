package forwarding

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A pageCounter estimates the pages that state files write to a device. A sync writes the changed pages of its file,
// and commits the file system's journal if the file has grown.
type pageCounter struct {
	mu      sync.Mutex
	dirty   map[string]int64 // by path
	written map[string]int64 // by file name
}

func (c *pageCounter) count(op faultfs.Op) *faultfs.Fault {
	const page, commit = 4096, 3
	c.mu.Lock()
	defer c.mu.Unlock()
	switch name, end := filepath.Base(op.Name), op.Off+int64(op.Len); {
	case !strings.Contains(name, ".json") && name != "cursors.at":
	case op.Kind == faultfs.Write:
		c.dirty[op.Name] += (end+page-1)/page - op.Off/page
		if info, err := os.Stat(op.Name); err == nil && end > info.Size() {
			c.dirty[op.Name] += commit
		}
	case op.Kind == faultfs.Sync:
		c.written[name] += c.dirty[op.Name]
		delete(c.dirty, op.Name)
	case op.Kind == faultfs.Rename:
		c.written[name]++ // a replacement has four of these, and one commit
	}
	return nil
}

// Each reading is saved by itself, which is the worst case: a page of cursors, and a page of positions if the upstream
// has any. Every second one is filtered out, which changes acked_below.
func TestTrickleWritesFewPagesOfState(t *testing.T) {
	fixture.Slow(t)
	const count, maxPagesEach = 24, 3
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				m := &model{t: t, network: memnet.New()}
				core := k.start(t, m.network, "east", localHost)
				text, err := json.Marshal(object{"roles": []string{"sidecar"}, "sidecar": object{
					"store": object{"segment": "256KiB", "index": false}, "max_message": "64KiB",
					"inputs":    object{"rocketmq": object{"listen": rocketMQInput}, "http": object{"listen": httpInput}},
					"upstreams": object{"core": core.settings(localHost)},
					"routes":    []object{{"topics": topics, "upstream": "core", "filter": "TAGS IS NULL"}},
				}})
				m.sidecar = newSidecar(t, newLink(t, m.network, k, 0))
				fixture.Must(t, err, os.WriteFile(m.sidecar.loader.File, text, 0o600))
				m.sidecar.start()
				trickle := func() {
					for n := range count {
						m.post([]*sent{{topic: topics[n%len(topics)], key: fmt.Sprint("key-", n/6), size: 100, filtered: n%2 == 1}})
						time.Sleep(1500 * time.Millisecond)
					}
				}
				trickle() // creates the queues
				pages := pageCounter{dirty: map[string]int64{}, written: map[string]int64{}}
				m.sidecar.disk.SetHook(pages.count)
				trickle()
				m.sidecar.disk.SetHook(nil)
				if n := len(core.stored()); n != count {
					t.Errorf("%d messages have arrived, want %d", n, count)
				}
				pages.mu.Lock()
				defer pages.mu.Unlock()
				var total int64
				for _, n := range pages.written {
					total += n
				}
				t.Log(pages.written)
				if total == 0 || total > count*maxPagesEach {
					t.Errorf("%d readings wrote %d pages", count, total)
				}
			})
		})
	}
}
