package state

import "slices"

// EvictOldest removes the rows with the lowest times from a journaled table, one in every oneIn. unsaved gets nil for
// each, which is how the journal records a removal. The table must not be empty.
func EvictOldest[Row any](rows, unsaved map[string]*Row, oneIn int, timeOf func(*Row) int64) {
	times := make([]int64, 0, len(rows))
	for _, row := range rows {
		times = append(times, timeOf(row))
	}
	slices.Sort(times)
	for key, row := range rows {
		if timeOf(row) <= times[len(times)/oneIn] {
			delete(rows, key)
			unsaved[key] = nil
		}
	}
}
