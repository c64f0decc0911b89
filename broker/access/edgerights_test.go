package access

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// tokenHost returns the identity that a token gives. An empty text stands for a flag that was not given.
func (r *registrar) tokenHost(edge, send, receive string) enroll.Identity {
	r.clock++
	name := fmt.Sprint("host", r.clock)
	id := enroll.Identity{
		Edge: edge, Enrollment: name, Key: enroll.Fingerprint(name), Token: name, Joined: r.clock,
		Send: []string{"*"}, Receive: []string{"commands"}, Keeps: enroll.Keeps{Send: send == "", Receive: receive == ""},
	}
	if send != "" {
		id.Send = strings.Fields(send)
	}
	if receive != "" {
		id.Receive = strings.Fields(receive)
	}
	return id
}

func (r *registrar) joinAs(id enroll.Identity) enroll.Identity {
	r.t.Helper()
	return r.apply(enroll.Request{Identity: id, Uses: 1, Named: true}, "")
}

func (r *registrar) update(u enroll.Update) {
	r.want(r.control.changeEdge("", func(now *edgeView) (edgeChanges, error) { return updated(now, &u), nil }), "")
}

func (r *registrar) admit(applicant enroll.Applicant, edge string) enroll.Identity {
	r.t.Helper()
	id := r.tokenHost(edge, "", "")
	id.Keeps = enroll.Keeps{}
	id.Send, id.Receive = applicant.TopicsFor(edge, applicant.Identity.Send, applicant.Identity.Receive)
	req := enroll.AdmissionRequest{Applicant: &applicant, Admit: &id, Fingerprint: id.Enrollment}
	r.want(r.control.changeEdge(edge, func(now *edgeView) (edgeChanges, error) { return admit(now, &req) }), "")
	return id
}

func (r *registrar) mergeFrom(other *registrar, edge string) {
	r.want(sharedTable{r.control}.Merge(sharedTable{other.control}.Rows([]int{bucketOf(edge)})), "")
}

// wantRights checks both the rights that are listed, and those that apply to the host's connections.
func (r *registrar) wantRights(id enroll.Identity, want string) {
	r.t.Helper()
	listed, role := fleetAccess{r.control}.rightsOf(id.Edge), r.control.roleOf(&id)
	for _, got := range []string{fmt.Sprint(listed.Send, listed.Receive, listed.Rate), fmt.Sprint(role.send, role.receive, listed.Rate)} {
		if got != want {
			r.t.Errorf("the rights are %s, want %s", got, want)
		}
	}
}

func TestTokenChangesOnlyTheRightsThatItWasGiven(t *testing.T) {
	for _, c := range []struct{ send, receive, want string }{
		{"", "", "[sales] [prices] 7"},
		{"*", "", "[*] [prices] 7"},
		{"", "news", "[sales] [news] 7"},
		{"logs", "news", "[logs] [news] 7"},
	} {
		for _, byUpdate := range []bool{false, true} {
			for _, admitted := range []bool{false, true} {
				r, u := newRegistrar(t, t.TempDir()), enroll.Update{Edges: []string{"a"}, Rate: new(int64(7))}
				first := r.tokenHost("a", "sales", "prices")
				if byUpdate {
					first, u.Send, u.Receive = r.tokenHost("a", "", ""), first.Send, first.Receive
				}
				r.joinAs(first)
				r.update(u)
				next := r.tokenHost("a", c.send, c.receive)
				if admitted {
					next = r.admit(enroll.Applicant{Identity: next, Joining: true}, "a")
				} else {
					r.joinAs(next)
				}
				r.wantRights(next, c.want)
				next.Keeps = enroll.Keeps{} // as a gateway of an earlier release renews it
				r.wantRights(r.replaceKey(next, "renewed", ""), c.want)
				r.wantRights(r.joinAs(r.tokenHost("a", "", "")), c.want)
			}
		}
	}
}

func TestEmptyRightsAreKeptToo(t *testing.T) {
	r := newRegistrar(t, t.TempDir())
	r.joinAs(r.tokenHost("a", "sales", " "))
	r.update(enroll.Update{Edges: []string{"a"}, Send: []string{}})
	r.revoke(enroll.Revocation{Edge: "a", Before: 1})
	r.wantRights(r.joinAs(r.tokenHost("a", "", "")), "[] [] 0")
}

func TestAdmissionWithoutTokenChangesNoRights(t *testing.T) {
	r := newRegistrar(t, t.TempDir())
	wide := r.joinAs(r.tokenHost("a", "*", "news"))
	r.joinAs(r.tokenHost("a", "sales", "prices"))
	r.wantRights(r.admit(enroll.Applicant{Identity: wide}, "a"), "[sales] [prices] 0")

	r.update(enroll.Update{Edges: []string{"a"}, Send: []string{"orders"}, Rate: new(int64(7))})
	r.joinAs(r.tokenHost("b", "logs", ""))
	r.wantRights(r.admit(enroll.Applicant{Identity: wide}, "b"), "[logs] [commands] 0")

	r.wantRights(r.admit(enroll.Applicant{Identity: wide}, "c"), "[orders] [prices] 7")
	r.wantRights(r.joinAs(r.tokenHost("c", "", "")), "[orders] [prices] 7")
}

func TestJoinAtAMasterThatLacksTheEdgeKeepsItsRights(t *testing.T) {
	current, wiped := newRegistrar(t, t.TempDir()), newRegistrar(t, t.TempDir())
	current.joinAs(current.tokenHost("a", "sales", ""))
	current.update(enroll.Update{Edges: []string{"a"}, Receive: []string{"prices"}})
	next := wiped.joinAs(current.tokenHost("a", "", ""))
	wiped.mergeFrom(current, "a")
	current.mergeFrom(wiped, "a")
	current.wantRights(next, "[sales] [prices] 0")
	wiped.wantRights(next, "[sales] [prices] 0")
	if (sharedTable{current.control}).Digest() != (sharedTable{wiped.control}).Digest() {
		t.Error("the tables differ")
	}
}

func TestReplacementByAnEarlierReleaseStaysAsItWas(t *testing.T) {
	r, other := newRegistrar(t, t.TempDir()), newRegistrar(t, t.TempDir())
	r.joinAs(r.tokenHost("a", "sales", "prices"))
	next := r.joinAs(r.tokenHost("a", "*", "commands")) // its certificate has no Keeps
	other.mergeFrom(r, "a")
	other.wantRights(next, "[*] [commands] 0")
}

func TestPreviewNamesWhatATokenChanges(t *testing.T) {
	r := newRegistrar(t, t.TempDir())
	r.joinAs(r.tokenHost("a", "sales", "commands-a"))
	r.join("old", "key", "token", enroll.Request{Uses: 1}, "") // without a record of its topics
	for _, c := range []struct {
		edge  string
		keeps enroll.Keeps
		want  []string
	}{
		{"new", enroll.Keeps{}, nil},
		{"a", enroll.Keeps{Send: true, Receive: true}, nil},
		{"a", enroll.Keeps{}, []string{"the token changes the rights of edge a from --send 'sales' to --send '*'"}},
		{"old", enroll.Keeps{Send: true, Receive: true}, []string{"the core has no record of the topics that edge old may send to, so the new host may send to *; give --send"}},
	} {
		u := enroll.Update{Edges: []string{c.edge}, Send: []string{"*"}, Receive: []string{"commands-{edge}"}, Keeps: &c.keeps}
		if got := (fleetAccess{r.control}).preview(&u); !slices.Equal(got, c.want) {
			t.Errorf("%s with %+v: %q", c.edge, c.keeps, got)
		}
	}
}
