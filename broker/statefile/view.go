package statefile

import (
	"iter"

	"github.com/sluicemq/sluice/protocol"
)

// A View is a table as of one version. It never changes.
type View[R any] tree

// Version is the version that the rows belong to.
func (v *View[R]) Version() protocol.DataVersion { return v.version }

// Len is the number of rows.
func (v *View[R]) Len() int { return v.count }

// Get returns the row called name, nil when there is none.
func (v *View[R]) Get(name string) *R {
	row, _ := (*tree)(v).get(name).(*R)
	return row
}

// GetBytes is Get for a name that lies in a request; it does not allocate.
func (v *View[R]) GetBytes(name []byte) *R {
	row, _ := (*tree)(v).getBytes(name).(*R)
	return row
}

// All returns every row by name, in no order.
func (v *View[R]) All() iter.Seq2[string, *R] { return v.Since(new(View[R])) }

// Since returns the rows that are new or others than in old. What the two share is
// not looked at.
func (v *View[R]) Since(old *View[R]) iter.Seq2[string, *R] {
	return func(yield func(string, *R) bool) {
		(*tree)(v).since((*tree)(old), func(name string, row any) bool { return yield(name, row.(*R)) })
	}
}
