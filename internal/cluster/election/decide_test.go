package election

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func copyOf(id int64) Copy { return Copy{ID: id, Store: fmt.Sprint("store-", id)} }

// report describes a slave of term 5 that has lost its master, unless changes say otherwise.
func report(id int64, changes ...func(*Report)) Report {
	r := Report{Group: "g", Member: Member{Copy: copyOf(id), Address: fmt.Sprint("host-", id)}, Term: 5, LatestTerm: 5, End: 100, Incarnation: "run"}
	for _, change := range changes {
		change(&r)
	}
	return r
}

func leading(r *Report) { r.Master, r.Led = true, true }
func served(r *Report)  { r.Served = true }
func wiped(r *Report)   { r.Store, r.Term, r.End = "new", 0, 0 }
func failing(r *Report) { r.Failing = true }
func longer(r *Report)  { r.End += 50 }
func fresh(r *Report)   { r.Term, r.LatestTerm, r.End = 0, 0, 0 }

func proposing(version int64, ids ...int64) func(*Report) {
	return func(r *Report) { r.Proposal = &Set{Version: version, Copies: copies(ids...)} }
}

func copies(ids ...int64) (list []Copy) {
	for _, id := range ids {
		list = append(list, copyOf(id))
	}
	return list
}

// running returns the record of term 5, whose master is replica 1.
func running(inSync ...int64) Record {
	return Record{Group: "g", Version: 9, Term: 5, Master: copyOf(1), InSync: Set{Version: 7, Copies: copies(inSync...)}}
}

func (d decision) String() string {
	var parts []string
	if d.next != nil && d.next.Fence != 0 {
		parts = append(parts, fmt.Sprint("fence ", d.next.Fence))
	} else if d.next != nil {
		parts = append(parts, fmt.Sprintf("term %d master %d set %v absent %v", d.next.Term, d.next.Master.ID, ids(d.next.InSync.Copies), ids(d.next.Absent)))
	}
	if d.handOver {
		parts = append(parts, "hand over")
	}
	if d.refusal != "" {
		parts = append(parts, "refusal: "+d.refusal)
	}
	if d.problem != "" {
		parts = append(parts, "problem: "+d.problem)
	}
	return strings.Join(parts, "; ") + "."
}

func TestDecisions(t *testing.T) {
	const nothing = "."
	all, none := running(1, 2, 3), Record{Group: "g"}
	for name, c := range map[string]struct {
		situation
		want string // a prefix
	}{
		"healthy":                     {situation{record: all, alive: []Report{report(1, leading), report(2, served), report(3, served)}}, nothing},
		"a slave is down":             {situation{record: all, alive: []Report{report(1, leading), report(2)}}, nothing},
		"only the controller is lost": {situation{record: all, alive: []Report{report(2, served), report(3, served)}}, nothing},
		"the longest log wins":        {situation{record: all, alive: []Report{report(2), report(3, longer)}}, "term 6 master 3 set [1 2 3] absent [1]."},
		"a slave outside the set":     {situation{record: running(1, 2), alive: []Report{report(2), report(3, longer)}}, "term 6 master 2 set [1 2] absent [1]."},
		"no member is left":           {situation{record: running(1), alive: []Report{report(2), report(3)}}, "problem: master 1 is down or cut off, and no replica"},
		"a wiped member":              {situation{record: running(1, 2), alive: []Report{report(2, wiped)}}, "problem: master 1 is down"},
		"a wiped master":              {situation{record: running(1, 2), alive: []Report{report(1, wiped), report(2)}}, "term 6 master 2 set [1 2] absent [1]."},
		"a restarted master":          {situation{record: all, alive: []Report{report(1), report(2, longer)}}, "term 6 master 2 set [1 2 3] absent [3]."},
		"a stopping master": {
			situation{record: all, alive: []Report{report(1, longer, func(r *Report) { r.Unfit = "is stopping" }), report(2, served)}},
			"term 6 master 2 set [1 2 3] absent [1 3].",
		},
		"a damaged log comes last": {
			situation{record: all, alive: []Report{report(2, longer, func(r *Report) { r.Damaged = true }), report(3)}}, "term 6 master 3",
		},
		"a young controller waits":      {situation{record: all, young: true, alive: []Report{report(2)}}, "problem: master 1 is down or cut off; waiting"},
		"unless all have reported":      {situation{record: running(1, 2), young: true, alive: []Report{report(1), report(2)}}, "term 6 master 1"},
		"a failing master is relieved":  {situation{record: all, alive: []Report{report(1, leading, failing), report(2, served)}}, "term 6 master 2 set [1 2 3] absent [1 3]."},
		"but not by a failing slave":    {situation{record: all, alive: []Report{report(1, leading, failing), report(2, served, failing)}}, nothing},
		"the winner gets time":          {situation{record: all, alive: []Report{report(1, func(r *Report) { r.Term = 4 }), report(2)}}, nothing},
		"but not for ever":              {situation{record: all, overdue: true, alive: []Report{report(1, func(r *Report) { r.Term = 4 }), report(2)}}, "term 6 master 2"},
		"a proposal":                    {situation{record: all, alive: []Report{report(1, leading, proposing(8, 1, 2))}}, "term 5 master 1 set [1 2] absent []."},
		"a delayed proposal":            {situation{record: all, alive: []Report{report(1, leading, proposing(7, 1))}}, nothing},
		"a proposal of an earlier term": {situation{record: all, alive: []Report{report(1, leading, proposing(8, 1), func(r *Report) { r.Term = 4 })}}, nothing},
		"a proposal of a deposed master": {
			situation{record: all, alive: []Report{report(1, leading), report(2, leading, proposing(8, 2), func(r *Report) { r.Term = 4 })}}, nothing,
		},

		"a wish with a master":      {situation{record: all, wanted: &wish{id: 2}, alive: []Report{report(1, leading), report(2, served)}}, "hand over."},
		"a wish beats a longer log": {situation{record: all, wanted: &wish{id: 2}, alive: []Report{report(1, longer), report(2)}}, "term 6 master 2"},
		"a wish for the master":     {situation{record: all, wanted: &wish{id: 1}, alive: []Report{report(1, leading)}}, nothing},
		"a wish for a dead replica": {situation{record: all, wanted: &wish{id: 3}, alive: []Report{report(1, leading)}}, "refusal: replica 3 is not connected"},
		"a wish outside the set":    {situation{record: running(1), wanted: &wish{id: 2}, alive: []Report{report(2)}}, "refusal: replica 2 may lack"},
		"force":                     {situation{record: running(1), wanted: &wish{2, true}, alive: []Report{report(2)}}, "term 6 master 2 set [2] absent []."},
		"force with a master": {
			situation{record: running(1), wanted: &wish{2, true}, alive: []Report{report(1, leading), report(2)}}, "refusal: replica 2 is not in sync with the running master",
		},

		"a first replica": {situation{record: none, alive: []Report{report(2, fresh)}}, "problem: the first election waits for a second"},
		"two empty ones":  {situation{record: none, alive: []Report{report(2, fresh), report(3, fresh)}}, "term 1 master 2 set [2] absent []."},
		"one has topics":  {situation{record: none, alive: []Report{report(2, fresh), report(3, fresh, func(r *Report) { r.Adopted = true })}}, "term 1 master 3"},
		"both have data":  {situation{record: none, alive: []Report{report(2, fresh, longer), report(3, fresh, longer)}}, "problem: replicas 2 and 3 both have data"},
		"a manual pair":   {situation{record: none, alive: []Report{report(1), report(2, func(r *Report) { r.Led = true })}}, "term 6 master 2 set [2]"},
		"a known peer is missing": {
			situation{record: none, alive: []Report{report(2, func(r *Report) { r.Peers = []int64{1, 3} }), report(3)}}, "problem: the first election waits for replica 1",
		},
		"an outdated record": {
			situation{record: running(1), alive: []Report{report(1), report(2, leading, func(r *Report) { r.Term, r.LatestTerm = 8, 8 })}}, "term 9 master 2 set [2]",
		},
	} {
		if got := c.decide().String(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Whatever replicas report, a record changes only by an election from its in-sync set, or by its master's proposal.
func TestOnlyMembersAreElectedAndOnlyTheMasterChangesTheSet(t *testing.T) {
	fixture.Slow(t)
	rng := rand.New(rand.NewPCG(1, 1))
	changes := []func(*Report){
		leading, served, wiped, failing, longer, proposing(7, 1), proposing(8, 1, 3), proposing(9, 2),
		func(r *Report) { r.Term = 4 }, func(r *Report) { r.Unfit = "is stopping" },
	}
	elections, proposals := 0, 0
	for range 20000 {
		s := situation{record: running([]int64{1, 2, 3}[:1+rng.IntN(3)]...), young: rng.IntN(4) == 0, overdue: rng.IntN(2) == 0}
		if rng.IntN(3) == 0 {
			s.wanted = &wish{id: rng.Int64N(5)}
		}
		for id := range int64(4) {
			if rng.IntN(3) > 0 {
				s.alive = append(s.alive, report(id+1, slices.DeleteFunc(slices.Clone(changes), func(func(*Report)) bool { return rng.IntN(4) > 0 })...))
			}
		}
		next, old := s.decide().next, s.record
		if next == nil {
			continue
		}
		master := s.byID(next.Master.ID)
		ok := next.Version == old.Version+1 && master.Copy == next.Master
		if next.Term == old.Term {
			proposals++
			ok = ok && next.Master == old.Master && master.Term == old.Term && next.InSync.Version > old.InSync.Version
		} else {
			elections++
			ok = ok && next.Term == old.Term+1 && old.InSync.Has(next.Master) && master.Unfit == "" && slices.Equal(next.InSync.Copies, old.InSync.Copies)
		}
		if !ok {
			t.Fatalf("%+v led to %+v", s, *next)
		}
	}
	if elections < 1000 || proposals < 100 {
		t.Errorf("only %d elections and %d proposals", elections, proposals)
	}
}

func TestTableAcceptsOnlyTheNextVersion(t *testing.T) {
	var table Table
	for i, c := range []struct {
		version int64
		want    bool
	}{{2, false}, {1, true}, {1, false}, {3, false}, {2, true}} {
		if got := table.Put(Record{Group: "g", Version: c.version, Term: int64(i)}); got != c.want {
			t.Errorf("step %d: Put = %t", i, got)
		}
	}
	var restored Table
	restored.Restore(table.All())
	if got := restored.Get("g"); got.Version != 2 || got.Term != 4 {
		t.Errorf("restored %+v", got)
	}
}
