package election

import (
	"maps"
	"slices"
)

// Groups describes all groups that have a record or a connected replica, sorted by name.
func (e *Elector) Groups() (all []GroupStatus) {
	e.mu.Lock()
	names := slices.Collect(maps.Keys(e.groups))
	e.mu.Unlock()
	for _, r := range e.o.Table.All() {
		names = append(names, r.Group)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if st, ok := e.Group(name); ok {
			all = append(all, st)
		}
	}
	return all
}

// Group describes a group, if it has a record or a connected replica.
func (e *Elector) Group(name string) (GroupStatus, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	g := e.groups[name]
	if g == nil {
		g = &group{name: name}
	}
	s := e.situation(g)
	return s.describe(), s.record.Version > 0 || len(s.alive) > 0
}

func (s *situation) describe() GroupStatus {
	r, d := &s.record, s.supervise()
	st := GroupStatus{Group: r.Group, Cluster: r.Cluster, Term: r.Term, SetVersion: r.InSync.Version, Quorum: r.InSync.Quorum, Problem: d.problem}
	if d.cause != "" && d.problem == "" {
		st.Problem = d.cause + "; an election is due, which needs a majority of the controllers"
	}
	for _, m := range s.finish(*r).Members {
		m.Saved = r.Member(m.Copy).Saved
		replica := ReplicaStatus{Member: m, Master: st.Problem == "" && m.Copy == r.Master, InSync: r.InSync.Has(m.Copy)}
		if report := s.byID(m.ID); report != nil && report.Copy == m.Copy {
			replica.Alive, replica.End = true, report.End
		}
		st.Replicas = append(st.Replicas, replica)
	}
	return st
}
