package fleet

import (
	"testing"

	"github.com/sluicemq/sluice/internal/fleet/identity"
)

func TestLineagesShowRollbacksAndClones(t *testing.T) {
	starts := func(l identity.Lineage, n int) identity.Lineage {
		for range n {
			l = l.Next()
		}
		return l
	}
	type all = []identity.Lineage
	backup := starts(identity.Lineage{}, 3)
	a, b, behind := backup.Next(), backup.Next(), backup.Next()
	behind.Behind = true
	for name, c := range map[string]struct {
		announced          all
		rolledBack, clones bool
	}{
		"restarts":             {announced: all{backup, a, a, a.Next()}},
		"seven offline starts": {announced: all{a, starts(a, 7)}},
		"eight offline starts": {announced: all{a, starts(a, 8)}},
		"old backup":           {all{starts(a, 100), b}, true, false},
		"frozen root":          {all{a, b, backup.Next(), backup.Next()}, true, false},
		"snapshot of a run":    {all{backup, behind}, true, false},
		"turns":                {all{a, b, b.Next(), a.Next()}, true, true},
	} {
		var known *branches
		for _, l := range c.announced {
			known = known.after("first", l)
		}
		if known.RolledBack.IsZero() == c.rolledBack || known.Returned.IsZero() == c.clones {
			t.Errorf("%s: %+v", name, known)
		}
		if replaced := known.after("second", backup); !replaced.RolledBack.IsZero() || !replaced.Returned.IsZero() {
			t.Errorf("%s, after another join: %+v", name, replaced)
		}
	}
}
