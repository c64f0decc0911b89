package streams

import (
	"iter"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/spool"
)

// groupCursors are the cursors that hold the messages of q for local groups, by group.
func groupCursors(q *spool.Queue) iter.Seq2[string, *spool.Cursor] {
	return func(yield func(string, *spool.Cursor) bool) {
		for _, c := range q.Cursors() {
			if group, ok := strings.CutPrefix(c.Name(), GroupCursor); ok && !retainsSuspended(c) && !yield(group, c) {
				return
			}
		}
	}
}

// followGroups moves the cursors of local groups to what these have consumed. Called with work held.
func (t *Table) followGroups(a *account) {
	for group, c := range groupCursors(a.queue) {
		if at := c.Offset(); at < a.queue.DispatchedMax() {
			c.Advance(t.engine.Consumed(group, a.queue, at))
		}
	}
}

// regroup gives every queue the cursors of the groups that its stream names now. What a group that
// is not named any more has not consumed is a gap. Called with work held.
func (t *Table) regroup() error {
	var unnamed []*spool.Cursor
	for _, a := range t.all() {
		q, named := a.queue, t.Of(a.queue.Topic()).Policy().groupsOf(a.queue.Topic())
		for _, group := range named {
			if _, err := t.spool.Cursor(GroupCursor+group, q, q.Min()); err != nil {
				return err
			}
		}
		t.followGroups(a)
		for group, c := range groupCursors(q) {
			if !slices.Contains(named, group) {
				unnamed = append(unnamed, c)
			}
		}
	}
	return t.release(unnamed)
}
