package fleet

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// maxApplicants bounds the refused hosts of a Table.
const maxApplicants = 1000

// A RefusedHost is a host that the core turns away, as operators see it.
type RefusedHost struct {
	Fingerprint string        `json:"fingerprint"`
	Address     string        `json:"address"`
	LastAttempt time.Time     `json:"last_attempt"`
	Age         time.Duration `json:"age_ns"` // since LastAttempt
	Cause       enroll.Cause  `json:"cause"`
	Reason      string        `json:"reason"`
	Command     string        `json:"command"` // that lets it in
}

// An applicant is a refused host in a Table and in its file. It is listed for incidentShown after its last attempt.
type applicant struct {
	enroll.Applicant
	At time.Time `json:"at"`
}

// Refuse lists a host, or renews its entry.
func (t *Table) Refuse(a enroll.Applicant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.applicants[a.Key.Short()] == nil {
		t.saver.Changed()
	}
	t.applicants[a.Key.Short()] = &applicant{a, time.Now()}
	t.trimApplicantsLocked()
}

// trimApplicantsLocked removes the expired entries. If too many are left, it removes the oldest entry of the
// credential that has most, so a leaked token or key displaces only its own.
func (t *Table) trimApplicantsLocked() {
	now := time.Now()
	maps.DeleteFunc(t.applicants, func(_ string, a *applicant) bool { return now.Sub(a.At) >= incidentShown })
	if len(t.applicants) <= maxApplicants {
		return
	}
	counts := map[string]int{}
	for _, a := range t.applicants {
		counts[a.Credential()]++
	}
	displaced := slices.MaxFunc(slices.Collect(maps.Values(t.applicants)), func(a, b *applicant) int {
		return cmp.Or(cmp.Compare(counts[a.Credential()], counts[b.Credential()]), b.At.Compare(a.At))
	})
	delete(t.applicants, displaced.Key.Short())
}

// Applicant returns the listed host that has a short fingerprint, or nil. The caller must not change it.
func (t *Table) Applicant(fingerprint string) *enroll.Applicant {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.applicants[fingerprint]; a != nil {
		return &a.Applicant
	}
	return nil
}

// Accept ends the entry of a refused key, and lists its edge, which need not have made a request.
func (t *Table) Accept(key enroll.Fingerprint, edge string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.applicants, key.Short())
	if t.entries[edge] == nil && len(t.entries) < t.o.MaxEdges {
		e := &entry{awaited: true}
		e.contact.Store(int64(time.Since(t.opened)))
		t.entries[edge] = e
	}
	t.saver.Changed()
}

// refusedEdges returns an edge for each refused host, for Merge.
func (t *Table) refusedEdges() (edges []Edge) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trimApplicantsLocked()
	for fingerprint, a := range t.applicants {
		age := max(time.Since(a.At), 1)
		e := Edge{ID: a.Identity.Edge, State: Refused, Address: a.Address, LastContact: a.At.UTC(), Silent: age}
		e.Refused = &[]RefusedHost{{fingerprint, a.Address, e.LastContact, age, a.Cause, a.Refusal.Detail, a.Key.AdmitCommand()}}
		if a.Cause == enroll.CauseClone || a.Cause == enroll.CauseOutdated {
			e.CloneAge = age
		}
		edges = append(edges, e)
	}
	return edges
}

// distinctHosts returns the latest attempt of each host, sorted by fingerprint.
func distinctHosts(hosts []RefusedHost) []RefusedHost {
	hosts = slices.SortedFunc(slices.Values(hosts), func(a, b RefusedHost) int {
		return cmp.Or(cmp.Compare(a.Fingerprint, b.Fingerprint), cmp.Compare(a.Age, b.Age))
	})
	return slices.CompactFunc(hosts, func(a, b RefusedHost) bool { return a.Fingerprint == b.Fingerprint })
}

// RefusedHosts returns the content of Refused.
func (e *Edge) RefusedHosts() []RefusedHost { return *cmp.Or(e.Refused, new([]RefusedHost)) }

// hasRefused reports whether one of the edge's refused hosts has a cause.
func (e *Edge) hasRefused(cause enroll.Cause) bool {
	return slices.ContainsFunc(e.RefusedHosts(), func(h RefusedHost) bool { return h.Cause == cause })
}
