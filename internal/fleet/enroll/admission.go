package enroll

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
)

// An AdmissionRequest is the body of protocol.AdmitEdge, whose response is a Standing. It may be repeated.
//
//	Applicant             a gateway reports a host that it has refused, or that has got in
//	Fingerprint or Edge   an operator asks about a listed host, or about an id
//	Applicant and Admit   an operator lets the host in
type AdmissionRequest struct {
	Applicant   *Applicant `json:"applicant,omitempty"`
	Admit       *Identity  `json:"admit,omitempty"`
	Fingerprint string     `json:"fingerprint,omitempty"` // a Fingerprint.Short
	Edge        string     `json:"edge,omitempty"`
}

// A Standing is what masters know about a key or an edge id.
type Standing struct {
	Applicant *Applicant `json:"applicant,omitempty"` // nil unless the key is listed
	Admitted  *Identity  `json:"admitted,omitempty"`  // nil unless the key is admitted

	Taken bool `json:"taken,omitempty"` // a host has had the id
	Held  bool `json:"held,omitempty"`  // one that is not revoked has it
	Live  bool `json:"live,omitempty"`  // that host is connected
	// Joined is a time for Identity.Joined that follows all joins under the id.
	Joined int64 `json:"joined,omitempty"`
}

// Merge adds the response of another master.
func (s *Standing) Merge(other Standing) {
	s.Applicant, s.Admitted = cmp.Or(s.Applicant, other.Applicant), cmp.Or(s.Admitted, other.Admitted)
	s.Taken, s.Held, s.Live = s.Taken || other.Taken, s.Held || other.Held, s.Live || other.Live
	s.Joined = max(s.Joined, other.Joined)
}

// NewIdentity returns the enrollment that admits the applicant. edge and rescue are the operator's choice, if any.
// of is the standing of that id, or else of the applicant's. Without a choice, it never takes the id of a live edge.
func (a *Applicant) NewIdentity(edge string, rescue bool, of Standing) *Identity {
	old := &a.Identity
	id := &Identity{
		Edge: old.Edge, Key: a.Key, Authority: old.Authority,
		Enrollment: shortID(string(a.Key)), Token: shortID(rand.Text()), Joined: of.Joined,
	}
	switch {
	case edge != "":
		id.Edge = edge
	case rescue, old.Rescues != "", of.Held && (a.Cause == CauseReplaced || a.Cause == CauseRevoked):
		id.Edge, id.Rescues = "rescue-"+a.Key.Short()[:8], old.Origin()
	case of.Live, a.Cause == CauseClone, of.Taken && a.Joining && !a.Named:
		id.Edge = fmt.Sprintf("%.50s-%.8s", old.Edge, a.Key.Short())
	}
	if id.Edge == old.Edge && !a.Joining { // so that its backups are not taken for a replaced host
		id.Enrollment = old.Enrollment
	}
	id.Send, id.Receive = a.TopicsFor(id.Edge, old.Send, old.Receive)
	return id
}

// TopicsFor returns the applicant's topics for another id, in which that id stands for its own. It keeps the former
// topics to send to, because they have its backlog, unless it has merely chosen an id that is another edge's.
func (a *Applicant) TopicsFor(edge string, send, receive []string) (newSend, newReceive []string) {
	own := regexp.MustCompile(`(^|[-_!])(?:` + regexp.QuoteMeta(a.Identity.Edge) + `|` + regexp.QuoteMeta(a.Identity.Origin()) + `)($|[-_*])`)
	rename := func(topic string) string { return own.ReplaceAllString(topic, "${1}"+edge+"${2}") }
	for _, topic := range send {
		if !a.Joining || a.Named || a.Former != "" {
			newSend = append(newSend, topic)
		}
		newSend = append(newSend, rename(topic))
	}
	for _, topic := range receive {
		newReceive = append(newReceive, rename(topic))
	}
	return slices.Compact(newSend), newReceive
}
