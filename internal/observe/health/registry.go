package health

import (
	"errors"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// Process is the role of parts that belong to no role, such as certificates. They count as the main role's.
const Process = ""

// A Part can have problems. It is a running component in a Registry, or a snapshot of one. Snapshots are for problems
// that take a pass over all topics or must agree with a report's statistics. Probes do not see them, so their
// severity is at most Degraded.
type Part interface {
	// Problems returns the current ones. Probes call it on registered parts, so there it must be cheap and wait for
	// neither a disk nor a peer. A call may still run after the part was removed from its registry.
	Problems() []Problem
}

// A Func is a Part.
type Func func() []Problem

// Problems calls f.
func (f Func) Problems() []Problem { return f() }

// A Dismisser is a Part with problems that last until an operator accepts them.
type Dismisser interface {
	// DismissProblems durably ends those of a subject, or all if it is empty, and returns their number.
	DismissProblems(subject string) (dismissed int, err error)
}

// A Registry holds the parts of a process. The zero value is empty. It is safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	entries []*entry // replaced, never changed
}

type entry struct {
	role  string
	parts []Part

	dismissing longlock.Mutex
	removed    bool
}

// Add registers parts of a role until remove is called. remove waits for a running dismissal.
func (r *Registry) Add(role string, parts ...Part) (remove func()) {
	e := &entry{role: role, parts: parts}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries = append(slices.Clip(r.entries), e)
	return func() {
		e.dismissing.Lock()
		e.removed = true
		e.dismissing.Unlock()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.entries = slices.DeleteFunc(slices.Clone(r.entries), func(other *entry) bool { return other == e })
	}
}

func (r *Registry) current() []*entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.entries
}

// Roles returns the parts of some roles as one part, which follows later additions and removals.
func (r *Registry) Roles(roles ...string) Func {
	return func() (found []Problem) {
		for _, e := range r.current() {
			if slices.Contains(roles, e.role) {
				found = append(found, Gather(e.parts...)...)
			}
		}
		return found
	}
}

// Dismiss ends the lasting problems of a subject, or all if it is empty. It returns those that have ended, also
// with an error.
func (r *Registry) Dismiss(subject string) (dismissed List, err error) {
	for _, e := range r.current() {
		e.dismissing.Lock()
		for _, part := range e.parts {
			if d, ok := part.(Dismisser); ok && !e.removed {
				before := part.Problems()
				n, failure := d.DismissProblems(subject)
				if n > 0 {
					dismissed = append(dismissed, ended(before, part.Problems())...)
				}
				err = errors.Join(err, failure)
			}
		}
		e.dismissing.Unlock()
	}
	return dismissed, err
}

func ended(before, after []Problem) []Problem {
	return slices.DeleteFunc(slices.Clone(before), func(p Problem) bool {
		return slices.ContainsFunc(after, func(q Problem) bool { return q.Code == p.Code && q.Subject == p.Subject })
	})
}
