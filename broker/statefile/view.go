package statefile

import (
	"hash/maphash"
	"iter"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// fan is how many branches a View has, and how many leaves a branch. A change copies
// one of each: in a table of 100 000 rows a leaf has 25.
const fan = 64

// A View is a table as of one version. It never changes. The next one shares all
// branches and leaves with it but those on the way to the rows that differ.
type View[R any] struct {
	version  protocol.DataVersion
	count    int
	branches [fan]*branch[R]
}

type branch[R any] [fan]leaf[R]

// A leaf is a short list in no order. A map would take several times the memory.
type leaf[R any] []entry[R]

type entry[R any] struct {
	hash uint64 // of name
	name string
	row  *R
}

// find returns the index of a name in l, or -1.
func find[R any, S string | []byte](l leaf[R], hash uint64, name S) int {
	for i := range l {
		if l[i].hash == hash && l[i].name == string(name) {
			return i
		}
	}
	return -1
}

func get[R any, S string | []byte](l leaf[R], hash uint64, name S) *R {
	if i := find(l, hash, name); i >= 0 {
		return l[i].row
	}
	return nil
}

var seed = maphash.MakeSeed()

// Version is the version that the rows belong to.
func (v *View[R]) Version() protocol.DataVersion { return v.version }

// Len is the number of rows.
func (v *View[R]) Len() int { return v.count }

// Get returns the row called name, nil when there is none.
func (v *View[R]) Get(name string) *R {
	hash := maphash.String(seed, name)
	return get(v.leaf(hash), hash, name)
}

// GetBytes is Get for a name that lies in a request; it does not allocate.
func (v *View[R]) GetBytes(name []byte) *R {
	hash := maphash.Bytes(seed, name)
	return get(v.leaf(hash), hash, name)
}

func (v *View[R]) leaf(hash uint64) leaf[R] {
	if b := v.branches[hash%fan]; b != nil {
		return b[hash/fan%fan]
	}
	return nil
}

// All returns every row by name, in no order.
func (v *View[R]) All() iter.Seq2[string, *R] { return v.Since(new(View[R])) }

// Since returns the rows that are new or others than in old. What the two share is
// not looked at.
func (v *View[R]) Since(old *View[R]) iter.Seq2[string, *R] {
	return func(yield func(string, *R) bool) {
		for i, b := range v.branches {
			if b == nil || b == old.branches[i] { // a table that was read again can lack a branch of old
				continue
			}
			before := old.branches[i]
			if before == nil {
				before = new(branch[R])
			}
			for k, leaf := range b {
				if same(leaf, before[k]) {
					continue
				}
				for _, e := range leaf {
					if get(before[k], e.hash, e.name) != e.row && !yield(e.name, e.row) {
						return
					}
				}
			}
		}
	}
}

// same reports whether two leaves are one.
func same[R any](a, b leaf[R]) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// with returns the next version of v, in which rows are set, and those that are nil
// removed.
func (v *View[R]) with(rows map[string]*R, version protocol.DataVersion) *View[R] {
	next := *v
	next.version = version
	var own [fan][fan]bool // leaves that only next has
	for name, row := range rows {
		hash := maphash.String(seed, name)
		i, k := hash%fan, hash/fan%fan
		if next.branches[i] == v.branches[i] {
			next.branches[i] = new(branch[R])
			if v.branches[i] != nil {
				*next.branches[i] = *v.branches[i]
			}
		}
		leaf := &next.branches[i][k]
		if !own[i][k] {
			own[i][k] = true
			*leaf = append(make([]entry[R], 0, len(*leaf)+1), *leaf...)
		}
		next.count -= len(*leaf)
		if at := find(*leaf, hash, name); at >= 0 {
			*leaf = slices.Delete(*leaf, at, at+1)
		}
		if row != nil {
			*leaf = append(*leaf, entry[R]{hash, name, row})
		}
		next.count += len(*leaf)
	}
	return &next
}
