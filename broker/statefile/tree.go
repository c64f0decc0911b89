package statefile

import (
	"hash/maphash"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// fan is how many branches a tree has, and how many leaves a branch. A change copies
// one of each: in a table of 100 000 rows a leaf has 25.
const fan = 64

// A tree implements View[R]; each row is a *R. The next version shares all branches and leaves
// with it but those on the way to the rows that differ.
type tree struct {
	version  protocol.DataVersion
	count    int
	branches [fan]*branch
}

type branch [fan]leaf

// A leaf is a short list in no order. A map would take several times the memory.
type leaf []entry

type entry struct {
	hash uint64 // of name
	name string
	row  any
}

// find returns the index of a name in l, or -1.
func find[S string | []byte](l leaf, hash uint64, name S) int {
	for i := range l {
		if l[i].hash == hash && l[i].name == string(name) {
			return i
		}
	}
	return -1
}

func get[S string | []byte](l leaf, hash uint64, name S) any {
	if i := find(l, hash, name); i >= 0 {
		return l[i].row
	}
	return nil
}

// rowChanges are rows by name, with an untyped nil for each that is removed.
type rowChanges map[string]any

var seed = maphash.MakeSeed()

func (v *tree) get(name string) any {
	hash := maphash.String(seed, name)
	return get(v.leaf(hash), hash, name)
}

func (v *tree) getBytes(name []byte) any {
	hash := maphash.Bytes(seed, name)
	return get(v.leaf(hash), hash, name)
}

func (v *tree) leaf(hash uint64) leaf {
	if b := v.branches[hash%fan]; b != nil {
		return b[hash/fan%fan]
	}
	return nil
}

// since yields the rows that differ from those of old.
func (v *tree) since(old *tree, yield func(string, any) bool) {
	for i, b := range v.branches {
		if b == nil || b == old.branches[i] { // a table that was read again can lack a branch of old
			continue
		}
		before := old.branches[i]
		if before == nil {
			before = new(branch)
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

// same reports whether two leaves are one.
func same(a, b leaf) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// with returns the next version of v, in which rows are set, and those that are nil
// removed.
func (v *tree) with(rows rowChanges, version protocol.DataVersion) *tree {
	next := *v
	next.version = version
	var own [fan][fan]bool // leaves that only next has
	for name, row := range rows {
		hash := maphash.String(seed, name)
		i, k := hash%fan, hash/fan%fan
		if next.branches[i] == v.branches[i] {
			next.branches[i] = new(branch)
			if v.branches[i] != nil {
				*next.branches[i] = *v.branches[i]
			}
		}
		leaf := &next.branches[i][k]
		if !own[i][k] {
			own[i][k] = true
			*leaf = append(make([]entry, 0, len(*leaf)+1), *leaf...)
		}
		next.count -= len(*leaf)
		if at := find(*leaf, hash, name); at >= 0 {
			*leaf = slices.Delete(*leaf, at, at+1)
		}
		if row != nil {
			*leaf = append(*leaf, entry{hash, name, row})
		}
		next.count += len(*leaf)
	}
	return &next
}
