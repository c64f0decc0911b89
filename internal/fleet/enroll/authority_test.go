package enroll

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A fakeCore issues certificates at a time of the test's choice, and accepts only the newest key.
type fakeCore struct {
	t testing.TB
	*Authority
	now    time.Time
	newest *Identity
}

func newFakeCore(t testing.TB) *fakeCore {
	a, err := NewAuthority()
	must(t, err)
	return &fakeCore{t: t, Authority: a, now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
}

func (c *fakeCore) token(claims Claims) *Token {
	claims.Addresses, claims.Uses, claims.Expires = []string{"core:9443"}, 1, c.now.Add(time.Hour).Unix()
	token, err := c.NewToken(claims)
	must(c.t, err)
	return token
}

func chainOf(t testing.TB, config *tls.Config) []*x509.Certificate {
	chain, err := parseChain(config.Certificates[0].Certificate)
	must(t, err)
	return chain
}

// trustedBy returns the verdict of an edge's configuration on the core's gateway.
func (c *fakeCore) trustedBy(config *tls.Config) error {
	server, _, err := c.ServerConfigs(nil)
	must(c.t, err)
	return config.VerifyConnection(tls.ConnectionState{PeerCertificates: chainOf(c.t, server)})
}

func (c *fakeCore) apply(_ context.Context, config *tls.Config, app Application) (*Grant, error) {
	if err := c.trustedBy(config); err != nil {
		return nil, err
	}
	req, grant, err := c.Issue(chainOf(c.t, config), app, c.now)
	if err != nil {
		return nil, err
	}
	if c.newest != nil && c.newest.Token == req.Identity.Token && c.newest.Key != req.Identity.Key && c.newest.Key != req.Replaces {
		return nil, Cloned.Refusef("another key is the newest")
	}
	c.newest = &req.Identity
	return grant, nil
}

func (c *fakeCore) verdictOn(credential *Credential) Reason {
	_, _, err := c.Verify(chainOf(c.t, credential.TLS), c.now)
	return ReasonOf(err)
}

func (c *fakeCore) rotate() {
	next, err := c.Rotate()
	must(c.t, err)
	c.Authority, err = ParseAuthority(next.PEM())
	must(c.t, err)
}

// joined returns a new edge and its certificate.
func (c *fakeCore) joined(claims Claims) (*Member, *Credential) {
	token := c.token(claims)
	m := openMember(c.t, MemberOptions{Dir: c.t.TempDir(), Token: token})
	credential, err := m.Credential(c.t.Context(), c.apply, token, nil)
	must(c.t, err)
	return m, credential
}

func TestCertificateHasTheTokensRights(t *testing.T) {
	core := newFakeCore(t)
	_, credential := core.joined(Claims{Edge: "shop-7", Send: []string{"a", "b*"}, Receive: []string{"to-{edge}"}})
	id, left, err := core.Verify(chainOf(t, credential.TLS), core.now)
	must(t, err)
	if id.Edge != "shop-7" || !slices.Equal(id.Send, []string{"a", "b*"}) || !slices.Equal(id.Receive, []string{"to-shop-7"}) || left != 60*24*time.Hour {
		t.Errorf("got %+v for %s", id, left)
	}
}

// The edge's own clock is years away from all of these.
func TestCertificateIsRenewedByTheCoresClock(t *testing.T) {
	const day = 24 * time.Hour
	for shift, due := range map[time.Duration]bool{0: false, 59 * day: false, -day: false, 60 * day: true, 2000 * day: true, -9000 * day: true} {
		core := newFakeCore(t)
		m, credential := core.joined(Claims{})
		core.now = core.now.Add(shift)
		if got := core.verdictOn(credential); (got == RenewalDue) != due {
			t.Errorf("after %s the verdict is %q", shift, got)
		}
		renewed, err := m.Credential(t.Context(), core.apply, nil, credential)
		must(t, err)
		if got := core.verdictOn(renewed); got != "" {
			t.Errorf("after %s and a renewal the verdict is %q", shift, got)
		}
	}
}

func TestRotationCarriesEdgesUntilTheFormerAuthorityIsRetired(t *testing.T) {
	core := newFakeCore(t)
	m, old := core.joined(Claims{})
	behind := *core // a host that has not got the new file
	token := core.token(Claims{})
	core.rotate()
	core.rotate()
	if err, verdict := core.trustedBy(old.TLS), core.verdictOn(old); err != nil || verdict != RenewalDue {
		t.Fatalf("after two rotations: %v, %q", err, verdict)
	}
	renewed, err := m.Credential(t.Context(), core.apply, nil, old)
	must(t, err)
	if err, verdict := behind.trustedBy(renewed.TLS), behind.verdictOn(renewed); err != nil || verdict != "" {
		t.Errorf("at a host with the old file: %v, %q", err, verdict)
	}
	late := openMember(t, MemberOptions{Dir: t.TempDir()})
	if _, err := late.Credential(t.Context(), core.apply, token, nil); ReasonOf(err) != JoinDenied {
		t.Errorf("a token of the former authority: %v", err)
	}

	core.Authority = core.Retire()
	if core.trustedBy(old.TLS) == nil || core.verdictOn(old) != EdgeRevoked || core.verdictOn(renewed) != RenewalDue {
		t.Error("the retirement must end the old certificate, and have the other renewed")
	}
	last, err := m.Credential(t.Context(), core.apply, nil, renewed)
	must(t, err)
	if behind.trustedBy(last.TLS) == nil {
		t.Error("the edge still trusts the retired authority")
	}
}

func TestOnlyTheAuthorityMakesIdentities(t *testing.T) {
	core, other := newFakeCore(t), newFakeCore(t)
	m, own := core.joined(Claims{})
	_, foreign := other.joined(Claims{})
	ownChain := chainOf(t, own.TLS)
	signed, err := (&Authority{key: m.saved().Key, chain: ownChain}).sign(edgeTemplate(Identity{Edge: "other"}, never), publicOf(newKey()))
	must(t, err)
	byEdge, err := parseChain(signed)
	must(t, err)
	server, _, err := core.ServerConfigs(nil)
	must(t, err)
	for name, chain := range map[string][]*x509.Certificate{
		"another core's":               chainOf(t, foreign.TLS),
		"with this authority appended": append(chainOf(t, foreign.TLS), core.chain...),
		"signed by an edge":            byEdge,
		"a gateway's":                  chainOf(t, server),
		"the authority's":              core.chain,
		"none":                         nil,
	} {
		if id, _, err := core.Verify(chain, core.now); ReasonOf(err) != EdgeRevoked {
			t.Errorf("%s: got %v, %v", name, id, err)
		}
	}
	err = own.TLS.VerifyConnection(tls.ConnectionState{PeerCertificates: ownChain})
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
		t.Errorf("an edge's certificate as a gateway's: %v", err)
	}
}

func TestChangedTokenIsDenied(t *testing.T) {
	core := newFakeCore(t)
	token := core.token(Claims{Edge: "a"})
	raised := *token
	raised.signed = bytes.Replace(token.signed, []byte(`"u":1`), []byte(`"u":9`), 1)
	for want, app := range map[string]Application{
		"damaged":       {Token: raised.Text(), Edge: "a"},
		"is for edge a": {Token: token.Text(), Edge: "b"},
		"an edge id is": {Token: token.Text(), Edge: "a/b"},
	} {
		if _, err := core.join(app, publicOf(newKey()), core.now); ReasonOf(err) != JoinDenied || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if req, err := core.join(Application{Token: token.Text(), Edge: "a"}, publicOf(newKey()), core.now.Add(2*time.Hour)); err != nil || !req.Expired {
		t.Errorf("an expired token: %+v, %v", req, err)
	}
}

func TestTokenIsCopiedWholeOrRejected(t *testing.T) {
	text := newFakeCore(t).token(Claims{}).Text()
	for n := range len(text) {
		if _, err := ParseToken(text[:n]); err == nil {
			t.Fatalf("the first %d of %d bytes are a token", n, len(text))
		}
	}
	if token, err := ParseToken(" " + text[:80] + "\r\n" + text[80:] + "\n"); err != nil || token.Text() != text {
		t.Errorf("a wrapped token: %v", err)
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(newFakeCore(f).token(Claims{Edge: "a", Send: []string{"*"}}).Text())
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseToken(text)
		if err != nil {
			return
		}
		if again, err := ParseToken(token.Text()); err != nil || again.ID() != token.ID() {
			t.Fatalf("the token's own text: %v", err)
		}
	})
}
