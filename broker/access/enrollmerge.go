package access

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
)

// Copies of the table of enrollments converge by merging their rows, in any order and any number of times. Each host
// of a row is merged on its own, and all other fields of the row as one unit. Contents are compared as JSON, so a new
// field needs no code here.
//
// Rows are named by edge id alone. Clusters that share a name server share the table, so their edges need different ids.

// mergeRows combines two versions of a row, with the latest join first. Either may be nil.
func mergeRows(a, b *edgeRow) *edgeRow {
	merged, other := a.withoutHosts(), b.withoutHosts()
	if cmp.Or(cmp.Compare(merged.Stamp, other.Stamp), compareJSON(merged, other)) < 0 {
		merged = other
	}
	for _, host := range slices.Concat(a.hosts(), b.hosts()) {
		if i := slices.IndexFunc(merged.Hosts, host.sameHost); i >= 0 {
			merged.Hosts[i] = mergeHosts(merged.Hosts[i], host)
		} else {
			merged.Hosts = append(merged.Hosts, host)
		}
	}
	slices.SortFunc(merged.Hosts, func(a, b enrollment) int {
		return cmp.Or(cmp.Compare(b.Joined, a.Joined), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Token, b.Token))
	})
	return &merged
}

// mergeHosts keeps a revocation and the later generation of the key, whatever the stamps say.
func mergeHosts(a, b enrollment) enrollment {
	a.Revoked = a.Revoked || b.Revoked
	b.Revoked = a.Revoked
	if cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Stamp, b.Stamp), compareJSON(a, b)) < 0 {
		return b
	}
	return a
}

// stamped returns next, in which the parts that differ from old have later stamps. now is in Unix milliseconds.
//
// A change that records a certificate only counts the stamp up. A restored master may be repeating it long after the
// others, and the time would let it win over all that has happened since. So does a change of a row without hosts,
// whose edge may have joined at another master.
func stamped(old, next *edgeRow, now int64) *edgeRow {
	before, row, hosts := old.withoutHosts(), next.withoutHosts(), slices.Clone(next.Hosts)
	if len(hosts) == 0 || slices.ContainsFunc(hosts, func(e enrollment) bool { return old.versionOf(e).Key != e.Key }) {
		now = 0
	}
	for i := range hosts {
		was := old.versionOf(hosts[i])
		hosts[i].Stamp, was.Revoked = was.Stamp, hosts[i].Revoked // a revocation needs no stamp
		if hosts[i] != was {
			hosts[i].Stamp = max(was.Stamp+1, now)
		}
	}
	row.Stamp = before.Stamp
	if compareJSON(row, before) != 0 {
		row.Stamp = max(before.Stamp+1, now)
	}
	row.Hosts = hosts
	return &row
}

func (e enrollment) sameHost(other enrollment) bool {
	return e.ID == other.ID && e.Token == other.Token
}

// versionOf returns the row's version of a host, or the zero value.
func (r *edgeRow) versionOf(host enrollment) enrollment {
	if i := slices.IndexFunc(r.hosts(), host.sameHost); i >= 0 {
		return r.Hosts[i]
	}
	return enrollment{}
}

// withoutHosts accepts a nil row.
func (r *edgeRow) withoutHosts() edgeRow {
	row := *cmp.Or(r, &edgeRow{})
	row.Hosts = nil
	return row
}

// sameRow reports whether next would leave a row as it is, apart from the order of its hosts. old may be nil.
func sameRow(old, next *edgeRow) bool {
	return old != nil && compareJSON(*mergeRows(old, nil), *mergeRows(next, nil)) == 0
}

// compareJSON is a total order of contents. The longer one is greater, because an older release drops fields.
func compareJSON[T edgeRow | enrollment](a, b T) int {
	x, _ := json.Marshal(a) // what the table can save cannot fail
	y, _ := json.Marshal(b)
	return cmp.Or(cmp.Compare(len(x), len(y)), bytes.Compare(x, y))
}
