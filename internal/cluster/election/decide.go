package election

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

// A situation is what a controller knows about a group.
type situation struct {
	record Record
	// alive has the reports of the connected replicas, sorted by id.
	alive []Report
	// young is true while the controller has not run long enough to know who is down.
	young bool
	// gathering is true for a while after a replica has connected. Others may be starting with it.
	gathering bool
	// overdue is true once the replicas have had enough time to act on the record's term or fence.
	overdue bool
	// progressDue is true once the record may be changed just to store the members' progress.
	progressDue bool
	// split says which member of the group's declared cluster uses another group. Only an unfounded group has it.
	split string
	// wanted is the replica that an operator wants as master, or nil.
	wanted *wish
}

type wish struct {
	id    int64
	force bool
}

// A decision is what follows from a situation.
type decision struct {
	// next is the record to commit, or nil. cause says why the group gets a new master, now or soon.
	next  *Record
	cause string

	handOver bool
	// problem is set while the group has no master, and refusal if the wish is not granted.
	problem, refusal string
}

const forceAdvice = "run 'sluice replica promote --force' on the replica whose data is to be kept"

func (s *situation) decide() (d decision) {
	var refusal string
	if s.wanted != nil {
		d, refusal = s.grant()
	}
	switch {
	case d.handOver:
		d.next = s.accept()
	case d.cause == "":
		d = s.supervise()
	}
	if d.next == nil && !s.unfounded() {
		d.next = s.noteProgress()
	}
	d.refusal = refusal
	return d
}

// supervise replaces a lost or unfit master, or else lets it change the in-sync set.
func (s *situation) supervise() decision {
	if s.unfounded() {
		return s.found()
	}
	cause := s.loss()
	if cause == "" {
		if d := s.relieve(); d.next != nil {
			return d
		}
		return decision{next: s.accept()}
	}
	candidates := s.candidates(anyReport)
	switch {
	case s.young && !s.allPresent():
		return decision{problem: cause + waitingForMembers}
	case len(candidates) == 0:
		return decision{problem: fmt.Sprintf("%s, and no replica can show that it has all acknowledged messages%s; %saccept a loss and %s",
			cause, s.doubts(), s.adviseStart(), forceAdvice)}
	}
	return s.succeed(&candidates[0], cause)
}

const waitingForMembers = "; waiting for the other in-sync replicas to report"

// succeed takes the next step towards the election of a candidate.
func (s *situation) succeed(next *Report, cause string) decision {
	d := decision{cause: cause}
	switch {
	case next.ClockWrong && !s.allFenced() && !s.overdueFence(): // another member's report may be out of date
		return s.fence(cause)
	case s.proves(next, func(r *Report) bool { return s.fenced(r) && !r.Restarted }) && !next.Restarted:
		d.next = s.elect(next)
	case s.gathering && !s.allPresent() && !s.provedWithoutRestart(next):
		d.problem = cause + waitingForMembers
	case s.proves(next, s.fenced) && (s.allFenced() || s.overdueFence()):
		d.next = s.elect(next)
	default:
		return s.fence(cause)
	}
	return d
}

func (s *situation) overdueFence() bool { return s.record.Fence != 0 && s.overdue }

// fence opens an election, or waits for the members to notice it.
func (s *situation) fence(cause string) decision {
	d := decision{cause: cause}
	switch {
	case s.record.Fence == 0:
		next := s.record
		next.Fence = s.latestTerm() + 1
		d.next = s.finish(next)
	case s.overdue:
		d.problem = cause + ", and too few in-sync replicas have saved the new term; check their disks and logs"
	}
	return d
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
	return s.record.Term == 0 || s.latestTerm() > s.record.LatestTerm()
}

func (s *situation) latestTerm() int64 {
	term := s.record.LatestTerm()
	for _, r := range s.alive {
		term = max(term, r.LatestTerm)
	}
	return term
}

// loss says how the group has lost its master, or returns "".
func (s *situation) loss() string {
	master, name := s.byID(s.record.Master.ID), fmt.Sprintf("master %d", s.record.Master.ID)
	switch {
	case master == nil && s.masterServes() && s.record.Fence == 0:
		return "" // it has only lost this controller
	case master == nil:
		return name + " is down or cut off"
	case master.Copy != s.record.Master:
		return name + " has lost data"
	case master.Unfit != "":
		return name + " " + master.Unfit
	case master.Term == s.record.Term && !master.Master,
		master.Term < s.record.Term && master.Incarnation != s.record.Incarnation && s.record.Incarnation != "":
		return name + " has stepped down or restarted"
	case s.record.Fence != 0:
		return name + " is being replaced"
	}
	return ""
}

// masterServes reports whether a master has the slaves that it needs, judging by their reports.
func (s *situation) masterServes() bool {
	if members := s.members(); len(members) > 0 {
		return !slices.ContainsFunc(members, func(r Report) bool { return !r.Served })
	}
	return slices.ContainsFunc(s.alive, func(r Report) bool { return r.Served })
}

// relieve replaces a master that is alive but cannot work, if another member can. A master with a rival,
// whom earlier controllers elected for the same term, succeeds itself: the new term deposes the rival.
func (s *situation) relieve() decision {
	master := s.byID(s.record.Master.ID)
	if master == nil {
		return decision{}
	}
	if slices.ContainsFunc(s.alive, func(r Report) bool { return r.Master && r.Term == s.record.Term && r.Copy != s.record.Master }) {
		return decision{next: s.elect(master), cause: "another replica is a master of the same term"}
	}
	var cause string
	helps := anyReport
	switch {
	case master.Failing:
		cause = fmt.Sprintf("the disk of master %d fails", master.ID)
	case master.Term < s.record.Term && s.overdue:
		cause = fmt.Sprintf("replica %d has not taken up the master's role", master.ID)
	case master.Stranded && s.led(master):
		cause = fmt.Sprintf("master %d is cut off from its slaves", master.ID)
		helps = func(r *Report) bool { return r.Stranded && r.LatestTerm == s.record.Term }
	case master.Lockout > 0 && s.led(master):
		cause = fmt.Sprintf("master %d cannot log in at an upstream", master.ID)
		helps = func(r *Report) bool {
			return r.Lockout < master.Lockout && r.Served && !r.Restarted && !r.Damaged && (master.ClockWrong || !r.ClockWrong)
		}
	case master.ClockWrong && s.led(master):
		cause = fmt.Sprintf("the clock of master %d is wrong", master.ID)
		helps = func(r *Report) bool { return !r.ClockWrong && r.Lockout == 0 && r.Served && !r.Restarted }
	default:
		return decision{}
	}
	// A fence deposes the master, so it is not set in the hope that a failing member saves it.
	for _, next := range s.candidates(func(r *Report) bool { return !r.Failing }) {
		if next.Copy != master.Copy && !next.Failing && next.Lacks == "" && helps(&next) {
			return s.succeed(&next, cause)
		}
	}
	return decision{}
}

// noteProgress returns the record with the members' progress, or nil if that can wait.
func (s *situation) noteProgress() *Record {
	for _, r := range s.alive {
		known := s.record.Member(r.Copy).Saved
		urgent := r.Saved.Term > known.Term || r.Unfit != ""
		if s.record.InSync.Has(r.Copy) && r.Saved.Compare(known) > 0 && (urgent || s.progressDue) {
			return s.finish(s.record)
		}
	}
	return nil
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
	member := !s.unfounded() && chosen != nil && s.counts(chosen)
	switch {
	case chosen == nil:
		return d, fmt.Sprintf("replica %d is not connected to the controllers", s.wanted.id)
	case s.split != "":
		return d, s.split
	case chosen.Unfit != "":
		return d, fmt.Sprintf("replica %d %s", chosen.ID, chosen.Unfit)
	case inOffice && chosen.Failing: // it would be relieved at once
		return d, fmt.Sprintf("the disk of replica %d fails", chosen.ID)
	case inOffice && chosen.Copy == s.record.Master:
		return d, ""
	case inOffice && chosen.ClockWrong && (master == nil || !master.ClockWrong):
		return d, fmt.Sprintf("the clock of replica %d is wrong; set it first", chosen.ID)
	case inOffice && chosen.Lacks != "":
		return d, fmt.Sprintf("replica %d has lost data: %s", chosen.ID, chosen.Lacks)
	case member && inOffice && master != nil:
		return decision{handOver: true}, ""
	case member && s.asGoodAsAny(chosen):
		return s.succeed(chosen, cause), ""
	case member && !s.allFenced() && !s.overdueFence() && len(s.candidates(anyReport)) > 0: // its report may be out of date
		return s.fence(cause), ""
	case inOffice || !unrecorded && slices.ContainsFunc(s.alive, func(r Report) bool { return r.Master || r.Served }):
		return d, fmt.Sprintf("replica %d is not in sync with the running master; wait until it is, or stop the master first", chosen.ID)
	case !s.wanted.force:
		return d, fmt.Sprintf("replica %d may lack acknowledged messages; 'sluice replica promote --force' promotes it anyway", chosen.ID)
	}
	return decision{next: s.electAlone(chosen), cause: "an operator forced it"}, ""
}

// found holds the first election. Without an in-sync set, it needs all replicas that may have data.
func (s *situation) found() decision {
	if s.split != "" {
		return decision{problem: s.split}
	}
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
			falseFirst(b.hasData(), a.hasData()), cmp.Compare(b.End, a.End), falseFirst(a.ClockWrong, b.ClockWrong))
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
	next.Term, next.Fence = s.latestTerm()+1, 0
	if s.record.Fence == s.latestTerm() && s.record.Fence != 0 {
		next.Term = s.record.Fence
	}
	next.Master, next.Incarnation, next.Cluster = master.Copy, master.Incarnation, master.Cluster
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
		if known := s.record.Member(r.Copy).Saved; s.wentBack(&r) {
			r.Saved = known
		}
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
