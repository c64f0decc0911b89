package admin

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

// TestTablesInPages (fault F53): a client that asks for pages, as Java's do, gets every row, though
// all together are more than a frame holds, and though the table changes meanwhile.
func TestTablesInPages(t *testing.T) {
	for _, rows := range []int{0, 1, PageRows, PageRows + 1, PageRows + 2, 4*PageRows + 1} {
		table := make(map[string]int, rows)
		for i := range rows {
			table[fmt.Sprint(i)] = i
		}
		version, changed := protocol.DataVersion{Counter: 7}, rows <= PageRows
		all, first, seen := map[string]int{}, 0, ""
		for pages := 0; ; pages++ {
			got := page(pager{protocol.Some(int32(first)), seen}, table, version)
			if len(got) > PageRows+1 || pages > 20 {
				t.Fatalf("of %d: %d rows in page %d", rows, len(got), pages)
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
			for name, row := range got {
				all[name] = row
			}
			if first += len(got); first >= len(table)-1 { // so do Java clients
				break
			}
			if !changed {
				changed = true
				version.Counter++
				table["another"] = -1
			}
		}
		if len(all) != len(table) {
			t.Errorf("%d rows of %d", len(all), len(table))
		}
	}
}
