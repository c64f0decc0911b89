package admin

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// PageRows is how many topics or groups one answer has room for, whatever their names and
// attributes: a frame holds 16 MiB.
const PageRows = 10_000

// A pager is what a client says that asks for a table in pages. Who does not say where a page
// begins gets all.
type pager struct {
	first   protocol.Opt[int32] // by name
	version string              // of the table that the pages before it were of, as JSON
}

// page returns a part of a table. It begins anew when the table is another one than before: the
// client sees the version and does the same.
func page[R any](p pager, table map[string]R, version protocol.DataVersion) map[string]R {
	if !p.first.Present || len(table) <= PageRows {
		return table
	}
	var before protocol.DataVersion
	first := 0
	if protocol.UnmarshalRequest([]byte(p.version), &before) == nil && before == version {
		first = min(max(int(p.first.Value), 0), len(table))
	}
	end := min(first+PageRows, len(table))
	if end == len(table)-1 {
		end++ // Java clients stop when they miss one
	}
	part := make(map[string]R, end-first)
	for _, name := range slices.Sorted(maps.Keys(table))[first:end] {
		part[name] = table[name]
	}
	return part
}
