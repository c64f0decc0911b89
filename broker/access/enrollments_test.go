package access

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// A registrar applies requests to a table of enrollments.
type registrar struct {
	t       *testing.T
	control *Control
	clock   int64
}

func newRegistrar(t *testing.T, dir string) *registrar {
	c, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return &registrar{t: t, control: c}
}

func (r *registrar) want(err error, want string) {
	r.t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		r.t.Fatalf("got %v, want %q", err, want)
	}
}

func (r *registrar) apply(req enroll.Request, want string) enroll.Identity {
	r.t.Helper()
	r.want(r.control.changeEdge(req.Identity.Edge, func(now *edgeView) (edgeChanges, error) { return record(now, &req) }), want)
	return req.Identity
}

func (r *registrar) join(edge, key, token string, terms enroll.Request, want string) enroll.Identity {
	r.t.Helper()
	r.clock++
	terms.Identity = enroll.Identity{Edge: edge, Enrollment: key, Key: enroll.Fingerprint(key), Token: token, Joined: r.clock}
	return r.apply(terms, want)
}

func (r *registrar) replaceKey(id enroll.Identity, key enroll.Fingerprint, want string) enroll.Identity {
	r.t.Helper()
	req := enroll.Request{Identity: id, Replaces: id.Key}
	req.Identity.Key, req.Identity.Generation = key, id.Generation+1
	return r.apply(req, want)
}

func (r *registrar) revoke(what enroll.Revocation) {
	r.want(r.control.changeEdge(what.Edge, func(now *edgeView) (edgeChanges, error) { return revoke(now, what), nil }), "")
}

func (r *registrar) verify(id enroll.Identity, want string) {
	r.t.Helper()
	r.want(r.control.edges.Load().View().Get(id.Edge).verify(&id), want)
}

func TestTokenAdmitsWhatItSays(t *testing.T) {
	dir := t.TempDir()
	r, twice := newRegistrar(t, dir), enroll.Request{Uses: 2}
	r.join("a", "a1", "T", twice, "")
	r.join("a", "other", "T", twice, "id a is taken")
	r.join("b", "b1", "T", enroll.Request{Uses: 2, Expired: true}, "has expired")
	r.join("b", "b1", "T", twice, "")
	r.join("b", "b1", "T", enroll.Request{Uses: 2, Expired: true}, "") // the response was lost
	r.revoke(enroll.Revocation{Edge: "a"})
	r.revoke(enroll.Revocation{Token: "U"})

	r = newRegistrar(t, dir)
	r.join("c", "c1", "T", twice, "used up")
	r.join("c", "c1", "U", twice, "token has been revoked")
	r.join("a", "a1", "T", twice, "edge a has been revoked")
	r.join("a", "a2", "V", twice, "id a is taken")
	if c := r.control; !c.Enrolled("a") || !c.Revoked("a") || c.Revoked("b") || c.Enrolled("c") || c.Revoked("c") || c.Enrolled(revokedToken("U")) {
		t.Error("Enrolled or Revoked is wrong")
	}
}

func TestNamedTokenReplacesOtherHosts(t *testing.T) {
	r, named := newRegistrar(t, t.TempDir()), enroll.Request{Uses: 3, Named: true}
	old := r.join("a", "old", "T", enroll.Request{Uses: 1}, "")
	first, second := r.join("a", "first", "N", named, ""), r.join("a", "second", "N", named, "")
	r.verify(old, "revoked")
	r.verify(r.replaceKey(first, "first2", ""), "")
	r.verify(second, "")
	r.revoke(enroll.Revocation{Edge: "a"})
	r.replaceKey(second, "second2", "revoked")
	r.join("a", "third", "N", named, "revoked since the token was made")
	r.verify(r.join("a", "third", "O", named, ""), "")
}

func TestOnlyTheLastTwoGenerationsOfKeysCount(t *testing.T) {
	r := newRegistrar(t, t.TempDir())
	joined := r.join("a", "k0", "T", enroll.Request{Uses: 1}, "")
	first := r.replaceKey(joined, "k1", "")
	r.replaceKey(joined, "k1", "") // the response was lost
	restored := r.replaceKey(joined, "other", "")
	for _, id := range []enroll.Identity{joined, first, restored} {
		r.verify(id, "")
	}
	second := r.replaceKey(first, "k2", "")
	r.apply(enroll.Request{Identity: first}, "") // must not bring k0 back
	r.replaceKey(joined, "late", "cloned")
	r.apply(enroll.Request{Identity: joined}, "cloned")
	r.join("a", "k0", "T", enroll.Request{Uses: 1}, "cloned")
	r.verify(joined, "cloned")
	r.verify(second, "")
}

func TestTableCatchesUpAfterARestore(t *testing.T) {
	current, restored, named := newRegistrar(t, t.TempDir()), newRegistrar(t, t.TempDir()), enroll.Request{Uses: 1, Named: true}
	old := current.join("a", "old", "T", named, "")
	restored.apply(enroll.Request{Identity: old}, "")
	replacement := current.replaceKey(current.join("a", "new", "U", named, ""), "new1", "")
	restored.verify(replacement, "renewal due")
	restored.verify(restored.apply(enroll.Request{Identity: replacement}, ""), "")
	restored.verify(old, "revoked")

	empty := newRegistrar(t, t.TempDir())
	empty.apply(enroll.Request{Identity: replacement}, "")
	empty.apply(enroll.Request{Identity: old}, "revoked")
}
