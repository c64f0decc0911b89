package election

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file decides which replicas can be elected, by rules 4 to 8 of the package's documentation.

func anyReport(*Report) bool { return true }

// wentBack reports whether a replica has less than it has reported before.
func (s *situation) wentBack(r *Report) bool {
	return r.Saved.Compare(s.record.Member(r.Copy).Saved) < 0
}

// counts reports whether a replica is a member of the in-sync set, and still has what it had.
func (s *situation) counts(r *Report) bool { return s.record.InSync.Has(r.Copy) && !s.wentBack(r) }

// members returns the members of the in-sync set that are willing to lead.
func (s *situation) members() []Report {
	return slices.DeleteFunc(slices.Clone(s.alive), func(r Report) bool { return r.Unfit != "" || !s.counts(&r) })
}

// allPresent reports whether each member of the in-sync set is connected, with whatever data.
func (s *situation) allPresent() bool {
	return !slices.ContainsFunc(s.record.InSync.Copies, func(c Copy) bool { return s.byID(c.ID) == nil })
}

// led reports whether a replica has taken office in the record's term.
func (s *situation) led(r *Report) bool { return r.Copy == s.record.Master && r.Term == s.record.Term }

// fenced reports whether a replica can add nothing more to a commit of the record's term.
func (s *situation) fenced(r *Report) bool {
	return r.Fenced && (r.LatestTerm > s.record.Term || s.led(r))
}

// allFenced reports whether the election has nothing more to learn from the connected members.
func (s *situation) allFenced() bool {
	return s.record.InSync.Quorum == 0 || !slices.ContainsFunc(s.members(), func(r Report) bool { return !r.Failing && !s.fenced(&r) })
}

// proves reports whether the members that are heard show that a candidate has everything committed: those whose
// logs are no longer than the candidate's must intersect every quorum.
func (s *situation) proves(candidate *Report, heard func(*Report) bool) bool {
	set := &s.record.InSync
	if set.Quorum == 0 {
		return true
	}
	needed := len(set.Copies) - set.Quorum + 1
	for _, r := range s.alive {
		switch {
		case !s.counts(&r) || !heard(&r) || r.End > candidate.End:
		case s.led(&r):
			return true
		default:
			needed--
		}
	}
	return needed <= 0
}

// provedWithoutRestart reports whether the proof for a candidate needs no log that has been through a restart.
func (s *situation) provedWithoutRestart(candidate *Report) bool {
	return !candidate.Restarted && s.proves(candidate, func(r *Report) bool { return !r.Restarted })
}

// candidates returns the members that can be elected without loss once the given ones are heard, the best first.
func (s *situation) candidates(heard func(*Report) bool) []Report {
	return s.ranked(slices.DeleteFunc(s.members(), func(r Report) bool {
		return !s.proves(&r, heard) || r.Lacks != "" && !s.allPresent()
	}))
}

// ranked sorts members by fitness, and then by how much they have.
func (s *situation) ranked(members []Report) []Report {
	// A master that was fenced while it ran could not work, although its log is the longest.
	relieved := func(r *Report) bool { return s.record.Fence != 0 && s.led(r) && !r.Restarted }
	// Without such a proof, the longest log matters more than the clock.
	avoidable := func(r *Report) bool { return r.ClockWrong && s.provedWithoutRestart(r) }
	slices.SortStableFunc(members, func(a, b Report) int {
		return cmp.Or(falseFirst(a.Lacks != "", b.Lacks != ""), falseFirst(a.Failing, b.Failing), falseFirst(relieved(&a), relieved(&b)),
			falseFirst(s.provedWithoutRestart(&b), s.provedWithoutRestart(&a)), falseFirst(avoidable(&a), avoidable(&b)), falseFirst(a.Damaged, b.Damaged),
			cmp.Compare(b.End, a.End), falseFirst(a.ClockWrong, b.ClockWrong), falseFirst(a.Restarted, b.Restarted),
			b.Saved.Compare(a.Saved), cmp.Compare(a.Lockout, b.Lockout))
	})
	return members
}

// asGoodAsAny reports whether electing a member would lose nothing that the best candidate has.
func (s *situation) asGoodAsAny(member *Report) bool {
	candidates := s.candidates(anyReport)
	if !slices.ContainsFunc(candidates, func(r Report) bool { return r.Copy == member.Copy }) {
		return false
	}
	best := &candidates[0]
	return (member.Lacks == "" || best.Lacks != "") && (s.provedWithoutRestart(member) || member.End >= best.End)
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

// doubts says why connected members of the in-sync set are not trusted, for the text of a problem.
func (s *situation) doubts() string {
	var text strings.Builder
	for _, r := range s.alive {
		switch {
		case !s.record.InSync.Has(r.Copy) || r.Unfit != "":
		case s.wentBack(&r):
			fmt.Fprintf(&text, " (replica %d has older data than it had, as after a restore)", r.ID)
		case r.Lacks != "":
			fmt.Fprintf(&text, " (replica %d has lost data: %.300s)", r.ID, r.Lacks)
		}
	}
	return text.String()
}

// adviseStart names the members of the in-sync set that an election waits for, as the start of a list of remedies.
func (s *situation) adviseStart() string {
	var names []string
	for _, c := range s.record.InSync.Copies {
		if r := s.byID(c.ID); r == nil || r.Copy == c && r.Unfit != "" {
			names = append(names, fmt.Sprintf("%d at %s", c.ID, s.record.Member(c).Address))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "start replica " + strings.Join(slices.Compact(names), " or ") + ", or "
}
