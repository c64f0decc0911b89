package election

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A situation is what a controller knows about a group.
type situation struct {
	record Record
	// alive has the reports of the connected replicas, sorted by id.
	alive []Report
	// young is true while the controller has not run long enough to know who is down.
	young bool
	// overdue is true once the elected replica has had enough time to become the master.
	overdue bool
	// wanted is the replica that an operator wants as master, or nil.
	wanted *wish
}

type wish struct {
	id    int64
	force bool
}

// A decision is what follows from a situation.
type decision struct {
	// next is the record to commit, or nil. cause says why it has a new master.
	next  *Record
	cause string

	handOver bool
	// problem is set while the group has no master, and refusal if the wish is not granted.
	problem, refusal string
}

const forceAdvice = "run 'sluice replica promote --force' on the replica whose data is to be kept"

func (s *situation) decide() decision {
	var refusal string
	if s.wanted != nil {
		var d decision
		if d, refusal = s.grant(); d.next != nil {
			return d
		} else if d.handOver {
			d.next = s.accept()
			return d
		}
	}
	d := s.supervise()
	d.refusal = refusal
	return d
}

// supervise replaces a lost master, or else lets it change the in-sync set.
func (s *situation) supervise() decision {
	if s.unfounded() {
		return s.found()
	}
	candidates := s.candidates()
	cause := s.loss()
	switch {
	case cause == "":
		if next, cause := s.relieve(candidates); next != nil {
			return decision{next: s.elect(next), cause: cause}
		}
		return decision{next: s.accept()}
	case s.young && slices.ContainsFunc(s.record.InSync.Copies, func(c Copy) bool { return s.byID(c.ID) == nil }):
		return decision{problem: cause + "; waiting for the other in-sync replicas to report"}
	case len(candidates) == 0:
		return decision{problem: fmt.Sprintf("%s, and no replica with all acknowledged messages is available; start replica %s, or accept a loss and %s",
			cause, strings.Join(ids(s.record.InSync.Copies), " or "), forceAdvice)}
	}
	return decision{next: s.elect(&candidates[0]), cause: cause}
}

func ids(copies []Copy) (texts []string) {
	for _, c := range copies {
		texts = append(texts, strconv.FormatInt(c.ID, 10))
	}
	return slices.Compact(texts)
}

func (s *situation) byID(id int64) *Report {
	if i := slices.IndexFunc(s.alive, func(r Report) bool { return r.ID == id }); i >= 0 {
		return &s.alive[i]
	}
	return nil
}

// unfounded is true without a record, and for one that a replica has outlived: the controllers have lost
// their state, or the group has been run without them.
func (s *situation) unfounded() bool {
	return s.record.Term == 0 || s.latestTerm() > s.record.Term
}

func (s *situation) latestTerm() int64 {
	term := s.record.Term
	for _, r := range s.alive {
		term = max(term, r.LatestTerm)
	}
	return term
}

// loss says how the group has lost its master, or returns "".
func (s *situation) loss() string {
	master, name := s.byID(s.record.Master.ID), fmt.Sprintf("master %d", s.record.Master.ID)
	switch {
	case master == nil && s.masterServes():
		return "" // it has only lost this controller
	case master == nil:
		return name + " is down or cut off"
	case master.Copy != s.record.Master:
		return name + " has lost data"
	case master.Unfit != "":
		return name + " " + master.Unfit
	case master.Term == s.record.Term && !master.Master:
		return name + " has stepped down or restarted"
	}
	return ""
}

// masterServes reports whether a master has the slaves that it needs, judging by their reports.
func (s *situation) masterServes() bool {
	if candidates := s.candidates(); len(candidates) > 0 {
		return !slices.ContainsFunc(candidates, func(r Report) bool { return !r.Served })
	}
	return slices.ContainsFunc(s.alive, func(r Report) bool { return r.Served })
}

// candidates returns the replicas that can be elected without loss, the best first. Each has everything
// committed, unless its disk has dropped flushed data unnoticed; the longest log guards against that.
func (s *situation) candidates() []Report {
	list := slices.DeleteFunc(slices.Clone(s.alive), func(r Report) bool { return r.Unfit != "" || !s.record.InSync.Has(r.Copy) })
	slices.SortStableFunc(list, func(a, b Report) int {
		return cmp.Or(falseFirst(a.Failing, b.Failing), falseFirst(a.Damaged, b.Damaged), cmp.Compare(b.Term, a.Term), cmp.Compare(b.End, a.End))
	})
	return list
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// relieve returns a successor for a master that is alive but cannot work, and the reason. A master with a rival,
// whom earlier controllers elected for the same term, succeeds itself: the new term deposes the rival.
func (s *situation) relieve(candidates []Report) (*Report, string) {
	master := s.byID(s.record.Master.ID)
	i := slices.IndexFunc(candidates, func(r Report) bool { return r.Copy != s.record.Master && !r.Failing })
	rival := func(r Report) bool { return r.Master && r.Term == s.record.Term && r.Copy != s.record.Master }
	switch {
	case master == nil:
	case slices.ContainsFunc(s.alive, rival):
		return master, "another replica is a master of the same term"
	case i < 0:
	case master.Failing:
		return &candidates[i], fmt.Sprintf("the disk of master %d fails", master.ID)
	case master.Term < s.record.Term && s.overdue:
		return &candidates[i], fmt.Sprintf("replica %d has not taken up the master's role", master.ID)
	}
	return nil, ""
}

// accept returns the record with the master's proposal, or nil if there is none.
func (s *situation) accept() *Record {
	master := s.byID(s.record.Master.ID)
	if master == nil || master.Copy != s.record.Master || master.Term != s.record.Term {
		return nil
	}
	if master.Proposal == nil || master.Proposal.Version <= s.record.InSync.Version {
		return nil
	}
	next := s.record
	next.InSync, next.Absent = *master.Proposal, nil
	return s.finish(next)
}

// grant acts on an operator's wish, or returns why it cannot.
func (s *situation) grant() (d decision, refusal string) {
	const cause = "an operator asked for it"
	chosen, master := s.byID(s.wanted.id), s.byID(s.record.Master.ID)
	inOffice := !s.unfounded() && s.loss() == ""
	// The controllers may have forgotten a master that is still running.
	unrecorded := s.unfounded() && chosen != nil && chosen.Master && chosen.Term == s.latestTerm()
	switch {
	case chosen == nil:
		return d, fmt.Sprintf("replica %d is not connected to the controllers", s.wanted.id)
	case chosen.Unfit != "":
		return d, fmt.Sprintf("replica %d %s", chosen.ID, chosen.Unfit)
	case inOffice && chosen.Failing: // it would be relieved at once
		return d, fmt.Sprintf("the disk of replica %d fails", chosen.ID)
	case inOffice && chosen.Copy == s.record.Master:
		return d, ""
	case !s.unfounded() && s.record.InSync.Has(chosen.Copy):
		if inOffice && master != nil {
			return decision{handOver: true}, ""
		}
		return decision{next: s.elect(chosen), cause: cause}, ""
	case inOffice || !unrecorded && slices.ContainsFunc(s.alive, func(r Report) bool { return r.Master || r.Served }):
		return d, fmt.Sprintf("replica %d is not in sync with the running master; wait until it is, or stop the master first", chosen.ID)
	case !s.wanted.force:
		return d, fmt.Sprintf("replica %d may lack acknowledged messages; 'sluice replica promote --force' promotes it anyway", chosen.ID)
	}
	return decision{next: s.electAlone(chosen), cause: "an operator forced it"}, ""
}

// found holds the first election. Without an in-sync set, it needs all replicas that may have data.
func (s *situation) found() decision {
	for _, r := range s.alive {
		if i := slices.IndexFunc(r.Peers, func(id int64) bool { return s.byID(id) == nil }); i >= 0 {
			return decision{problem: fmt.Sprintf("the first election waits for replica %d, which may have the newest data; if it is gone, %s", r.Peers[i], forceAdvice)}
		}
	}
	if len(s.alive) < 2 {
		return decision{problem: "the first election waits for a second replica"}
	}
	newestFirst := func(a, b Report) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), falseFirst(b.Led, a.Led), falseFirst(a.Unfit != "", b.Unfit != ""),
			falseFirst(b.hasData(), a.hasData()), cmp.Compare(b.End, a.End))
	}
	ranked := slices.SortedStableFunc(slices.Values(s.alive), newestFirst)
	first, second := &ranked[0], &ranked[1]
	switch {
	case first.Unfit != "":
		return decision{problem: fmt.Sprintf("the first election waits for replica %d, which %s", first.ID, first.Unfit)}
	case first.Term == second.Term && (second.Led || first.Term == 0 && second.hasData() && second.Unfit == ""):
		return decision{problem: fmt.Sprintf("replicas %d and %d both have data of their own; %s", first.ID, second.ID, forceAdvice)}
	}
	return decision{next: s.electAlone(first), cause: "the controllers have no current record of the group"}
}

func (r *Report) hasData() bool { return r.End > 0 || r.Adopted }

// elect returns the record of the next term. The in-sync set stays, so that its members remain electable
// until the new master commits without them.
func (s *situation) elect(master *Report) *Record {
	next := s.record
	next.Term, next.Master, next.Cluster = s.latestTerm()+1, master.Copy, master.Cluster
	next.Absent = slices.DeleteFunc(slices.Clone(next.InSync.Copies), func(c Copy) bool {
		r := s.byID(c.ID)
		return r != nil && r.Copy == c && r.Unfit == "" && !r.Failing || c == master.Copy
	})
	return s.finish(next)
}

// electAlone is elect with a new in-sync set.
func (s *situation) electAlone(master *Report) *Record {
	alone := *s
	alone.record.InSync = Set{Version: s.record.InSync.Version + 1, Copies: []Copy{master.Copy}}
	return alone.elect(master)
}

// finish gives a changed record its version and its members.
func (s *situation) finish(next Record) *Record {
	next.Version++
	next.Members = nil
	for _, r := range s.alive {
		next.Members = append(next.Members, r.Member)
	}
	for _, c := range next.InSync.Copies {
		if r := s.byID(c.ID); r == nil || r.Copy != c {
			next.Members = append(next.Members, s.record.Member(c))
		}
	}
	slices.SortFunc(next.Members, func(a, b Member) int { return a.Compare(b.Copy) })
	return &next
}
