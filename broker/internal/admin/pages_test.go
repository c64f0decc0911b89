package admin

import (
	"fmt"
	"maps"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// A client that requests pages, as Java's does, gets every entry, even if the table exceeds a frame and changes meanwhile.
func TestTablesInPages(t *testing.T) {
	fixture.Slow(t)
	for _, entries := range []int{0, 1, PageSize, PageSize + 1, PageSize + 2, 4*PageSize + 1} {
		table := make(map[string]int, entries)
		for i := range entries {
			table[fmt.Sprint(i)] = i
		}
		version, changed := protocol.DataVersion{Counter: 7}, entries <= PageSize
		all, first, seen := map[string]int{}, 0, ""
		for pages := 0; ; pages++ {
			got := page(pageRequest{protocol.Some(int32(first)), seen}, table, version)
			if len(got) > PageSize+1 || pages > 20 {
				t.Fatalf("of %d: %d entries in page %d", entries, len(got), pages)
			}
			text, err := protocol.Marshal(version)
			if err != nil {
				t.Fatal(err)
			}
			if seen != "" && seen != string(text) {
				first, seen = 0, string(text)
				clear(all)
				continue
			}
			seen = string(text)
			maps.Copy(all, got)
			first += len(got)
			if first >= len(table)-1 { // as Java clients do
				break
			}
			if !changed {
				changed = true
				version.Counter++
				table["another"] = -1
			}
		}
		if len(all) != len(table) {
			t.Errorf("%d entries of %d", len(all), len(table))
		}
	}
}
