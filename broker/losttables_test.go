package broker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

// TestLostTables: the engine starts without tables, or with tables of which nothing
// is whole, and every message is still read.
func TestLostTables(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"damaged": func(path string) error { return os.WriteFile(path, []byte("\x00\x00{"), 0o644) },
		"missing": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				dir := t.TempDir()
				e := start(t, dir, nil)
				e.createTopic("orders", 3)
				for queue := range int32(3) {
					e.mustSend("orders", queue, "", "m")
				}
				e.createGroup("g")
				e.want(e.commit("orders", "g", 1, 1), protocol.Success)
				e.stop()
				files, err := filepath.Glob(filepath.Join(dir, "config", "*.json*"))
				if err != nil || len(files) < 3 {
					t.Fatalf("files %v: %v", files, err)
				}
				for _, path := range files {
					if err := damage(path); err != nil {
						t.Fatal(err)
					}
				}
				e = start(t, dir, nil)
				for queue := range int32(3) {
					if got := e.pullAll("orders", queue, 0); len(got) != 1 {
						t.Errorf("queue %d has %d messages", queue, len(got))
					}
				}
				if offset, ok := e.committed("orders", "g", 1, protocol.Opt[bool]{}); offset != 0 || !ok {
					t.Errorf("a group that lost its offset begins at %d (%v)", offset, ok)
				}
				aside, _ := filepath.Glob(filepath.Join(dir, "config", "*.damaged-*"))
				if name == "damaged" && len(aside) < 3 {
					t.Errorf("set aside: %v", aside)
				}
			})
		})
	}
}
