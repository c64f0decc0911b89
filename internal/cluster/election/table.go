package election

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// A Table has the records of all groups. It is the state machine that Raft replicates. The zero value is
// empty, and its methods may be called concurrently.
type Table struct {
	mu      sync.RWMutex
	records map[string]Record
}

// Put stores a record if its version follows the stored one, and reports whether it did.
func (t *Table) Put(r Record) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Version != t.records[r.Group].Version+1 {
		return false
	}
	if t.records == nil {
		t.records = map[string]Record{}
	}
	t.records[r.Group] = r
	return true
}

// Get returns the record of a group. For an unknown group it has only the name.
func (t *Table) Get(group string) Record {
	t.mu.RLock()
	defer t.mu.RUnlock()
	r := t.records[group]
	r.Group = group
	return r
}

// All returns the records, sorted by group.
func (t *Table) All() []Record {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.SortedFunc(maps.Values(t.records), func(a, b Record) int { return strings.Compare(a.Group, b.Group) })
}

// Restore replaces all records.
func (t *Table) Restore(records []Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records = make(map[string]Record, len(records))
	for _, r := range records {
		t.records[r.Group] = r
	}
}
