package election

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// current describes a replica that has no master.
func current(id int64, changes ...func(*Report)) Report {
	return report(id, append([]func(*Report){func(r *Report) { r.Fenced = true }}, changes...)...)
}

func sawFence(r *Report)  { r.LatestTerm = 6 }
func restarted(r *Report) { r.Restarted = true }
func stranded(r *Report)  { r.Stranded = true }
func lacking(r *Report)   { r.Lacks = "its topics" }
func inOffice(r *Report)  { r.Master, r.Fenced = true, false }

func misdated(r *Report) { r.ClockWrong = true }

func tried(r *Report)     { r.Lockout = LoginTried }
func loginLost(r *Report) { r.Lockout = LoginLost }

func savedAt(changes int64) func(*Report) {
	return func(r *Report) { r.Saved = Progress{Term: 5, Epoch: 1, Changes: changes} }
}

func TestDecisionsWithQuorumsAndRestores(t *testing.T) {
	const nothing, fence = ".", "fence 6."
	pair, three := running(1, 2), running(1, 2, 3)
	three.InSync.Quorum = 2
	fenced, remembering, elected := three, pair, pair
	fenced.Fence, elected.Incarnation = 6, "earlier"
	remembering.Members = []Member{current(1, savedAt(9)).Member}
	for name, c := range map[string]struct {
		situation
		want string // a prefix
	}{
		"a lost master is fenced first": {situation{record: three, alive: []Report{current(2), current(3)}}, fence},
		"one slave is not enough":       {situation{record: three, alive: []Report{current(2)}}, "problem: master 1 is down or cut off, and no replica"},
		"nor is one fence":              {situation{record: fenced, alive: []Report{current(2, sawFence), current(3)}}, nothing},
		"for ever":                      {situation{record: fenced, overdue: true, alive: []Report{current(2, sawFence), current(3)}}, "problem: master 1 is down or cut off, and too few"},
		"the longest fenced log wins":   {situation{record: fenced, alive: []Report{current(2, sawFence), current(3, sawFence, longer)}}, "term 6 master 3"},
		"even on a failing disk":        {situation{record: fenced, alive: []Report{current(2, sawFence), current(3, sawFence, longer, failing)}}, "term 6 master 3"},
		"a hand-over needs no fence":    {situation{record: three, wanted: &wish{id: 2}, alive: []Report{current(1), current(2, served)}}, "term 6 master 2"},
		"a wish waits for fresh reports": {
			situation{record: three, wanted: &wish{id: 2}, alive: []Report{current(1, longer), current(2), current(3, longer)}}, fence,
		},
		"a wish for a short log": {
			situation{record: fenced, wanted: &wish{id: 2}, alive: []Report{current(2, sawFence), current(3, sawFence, longer)}},
			"term 6 master 3 set [1 2 3] absent [1]; refusal: replica 2 may lack",
		},
		"a failing master stays without enough slaves": {situation{record: three, alive: []Report{current(1, inOffice, failing), current(2, served)}}, nothing},
		"a stranded master":                            {situation{record: three, alive: []Report{current(1, inOffice, stranded, longer), current(2, stranded), current(3)}}, fence},
		"is not elected again": {
			situation{record: fenced, alive: []Report{current(1, sawFence, longer), current(2, sawFence), current(3, sawFence)}}, "term 6 master 2",
		},
		"a wrong clock is elected last": {
			situation{record: fenced, alive: []Report{current(2, sawFence, misdated), current(3, sawFence)}}, "term 6 master 3",
		},
		"a wrong clock with the only whole log": {
			situation{record: fenced, alive: []Report{current(2, sawFence, misdated, longer), current(3, sawFence)}}, "term 6 master 2",
		},
		"a wrong clock waits for fresh reports": {
			situation{record: three, alive: []Report{current(1, longer, func(r *Report) { r.Unfit = "is stopping" }), current(2, misdated, longer), current(3)}}, fence,
		},
		"a wrong clock after a restart of all": {
			situation{record: pair, alive: []Report{current(1, restarted, misdated), current(2, restarted)}}, "term 6 master 2",
		},
		"a wrong clock is better than a loss": {
			situation{record: pair, alive: []Report{current(1, restarted), current(2, restarted, misdated, longer)}}, "term 6 master 2",
		},
		"a wrong clock is better than a failing disk": {
			situation{record: pair, alive: []Report{current(1, inOffice, failing), current(2, served, misdated)}}, "term 6 master 2",
		},
		"a master with a wrong clock gives way": {
			situation{record: pair, alive: []Report{current(1, inOffice, misdated), current(2, served)}}, "term 6 master 2",
		},
		"all clocks are wrong": {
			situation{record: pair, alive: []Report{current(1, inOffice, misdated), current(2, served, misdated)}}, nothing,
		},
		"the right clock cannot log in": {
			situation{record: pair, alive: []Report{current(1, inOffice, misdated), current(2, served, tried)}}, nothing,
		},
		"nor is its successor relieved at once": {
			situation{record: pair, alive: []Report{current(1, stranded, func(r *Report) { r.Term = 4 }), current(2, stranded)}}, nothing,
		},
		"a slave that has just started": {situation{record: pair, alive: []Report{current(1, inOffice, stranded), current(2)}}, nothing},

		"a master that cannot log in":   {situation{record: pair, alive: []Report{current(1, inOffice, tried), current(2, served)}}, "term 6 master 2"},
		"stays if its slave has tried":  {situation{record: pair, alive: []Report{current(1, inOffice, tried), current(2, served, tried)}}, nothing},
		"unless it could at first":      {situation{record: pair, alive: []Report{current(1, inOffice, loginLost), current(2, served, tried)}}, "term 6 master 2"},
		"a revoked pair":                {situation{record: pair, alive: []Report{current(1, inOffice, loginLost), current(2, served, loginLost)}}, nothing},
		"a login needs a current slave": {situation{record: pair, alive: []Report{current(1, inOffice, loginLost), current(2, served, restarted)}}, nothing},
		"a login breaks a tie":          {situation{record: pair, alive: []Report{current(1, restarted, loginLost), current(2, restarted)}}, "term 6 master 2"},

		"a restored member": {
			situation{record: remembering, alive: []Report{current(1, savedAt(8))}},
			"problem: master 1 has stepped down or restarted, and no replica can show that it has all acknowledged messages (replica 1 has older data than it had, as after a restore); start replica 2 at",
		},
		"can be forced":                 {situation{record: remembering, wanted: &wish{1, true}, alive: []Report{current(1, savedAt(8))}}, "term 6 master 1 set [1] "},
		"a restarted member waits":      {situation{record: pair, gathering: true, alive: []Report{current(1, restarted)}}, "problem: master 1 has stepped down or restarted; waiting"},
		"for a while":                   {situation{record: remembering, alive: []Report{current(1, restarted, savedAt(9))}}, "term 6 master 1"},
		"a running member comes first":  {situation{record: pair, alive: []Report{current(1, restarted, longer), current(2)}}, "term 6 master 2"},
		"newer state breaks a tie":      {situation{record: pair, alive: []Report{current(1, restarted, savedAt(1)), current(2, restarted, savedAt(2))}}, "term 6 master 2"},
		"a winner that has restarted":   {situation{record: elected, alive: []Report{current(1, func(r *Report) { r.Term = 4 }), current(2, longer)}}, "term 6 master 2"},
		"a member with a loss waits":    {situation{record: pair, alive: []Report{current(1, lacking)}}, "problem: master 1 has stepped down or restarted, and no replica"},
		"unless no other can do better": {situation{record: pair, alive: []Report{current(1, lacking), current(2, lacking, longer)}}, "term 6 master 2"},
		"progress within a term waits":  {situation{record: remembering, alive: []Report{current(1, inOffice, savedAt(10))}}, nothing},
		"until it is due":               {situation{record: remembering, progressDue: true, alive: []Report{current(1, inOffice, savedAt(10))}}, "term 5 master 1"},
		"the first of a term does not":  {situation{record: pair, alive: []Report{current(1, inOffice, savedAt(1))}}, "term 5 master 1"},
	} {
		if got := c.decide().String(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Whichever quorum has acknowledged a record, now or later, the winner of an election has it.
func TestTheWinnerHasWhatAnyQuorumHas(t *testing.T) {
	fixture.Slow(t)
	rng := rand.New(rand.NewPCG(2, 2))
	changes := []func(*Report){sawFence, sawFence, restarted, failing, lacking, stranded, served, func(r *Report) { r.Fenced = false }}
	elections := 0
	for range 20000 {
		size := 3 + rng.IntN(3)
		s := situation{record: running([]int64{1, 2, 3, 4, 5}[:size]...), gathering: rng.IntN(4) == 0, overdue: rng.IntN(2) == 0}
		s.record.InSync.Quorum, s.record.Fence = 2+rng.IntN(size-2), 6
		if rng.IntN(3) == 0 {
			s.wanted = &wish{id: rng.Int64N(6)}
		}
		limits := slices.Repeat([]int64{1000}, size) // the most that each member may ever acknowledge
		for i := range size {
			r := current(int64(i+1), slices.DeleteFunc(slices.Clone(changes), func(func(*Report)) bool { return rng.IntN(2) > 0 })...)
			r.End = rng.Int64N(4)
			if rng.IntN(5) == 0 {
				continue
			}
			s.alive = append(s.alive, r)
			if r.Fenced && (r.LatestTerm == 6 || i == 0) {
				limits[i] = r.End
			}
		}
		next := s.decide().next
		if next == nil || next.Term == 5 {
			continue
		}
		elections++
		slices.Sort(limits[1:])
		committable := min(limits[0], limits[size-(s.record.InSync.Quorum-1)])
		if s.byID(next.Master.ID).End < committable {
			t.Fatalf("%+v elects %d, but %d may be committed", s, next.Master.ID, committable)
		}
	}
	if elections < 1000 {
		t.Errorf("only %d elections", elections)
	}
}
