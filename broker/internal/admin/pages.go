package admin

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// PageSize is the number of topics or groups in one page. That many fit a frame of 16 MiB, whatever their names and
// attributes.
const PageSize = 10_000

// A pageRequest selects a page of a table. A request without first gets the whole table.
type pageRequest struct {
	first   protocol.Opt[int32] // index of the first entry, in the order of names
	version string              // of the table in the previous pages, as JSON
}

// page returns the requested page of a table. It returns the first page if the table has changed since the previous
// one. The client then sees the new version, and starts again too.
func page[V any](p pageRequest, table map[string]V, version protocol.DataVersion) map[string]V {
	if !p.first.Present || len(table) <= PageSize {
		return table
	}
	var previous protocol.DataVersion
	first := 0
	if protocol.UnmarshalRequest([]byte(p.version), &previous) == nil && previous == version {
		first = min(max(int(p.first.Value), 0), len(table))
	}
	end := min(first+PageSize, len(table))
	if end == len(table)-1 {
		end++ // Java clients stop when only one entry is missing
	}
	entries := make(map[string]V, end-first)
	for _, name := range slices.Sorted(maps.Keys(table))[first:end] {
		entries[name] = table[name]
	}
	return entries
}
