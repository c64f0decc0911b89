package enroll

import (
	"cmp"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/url"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
)

const (
	// lifetime is that of an edge's certificate. It is renewed when less than a third is left.
	lifetime = 90 * 24 * time.Hour
	// clockSlack is how far the clocks of gateways may differ before they renew each other's certificates.
	clockSlack = 7 * 24 * time.Hour
)

// An Application is an edge's request for a certificate.
type Application struct {
	// Token and Edge are set in a join, whose client certificate is self-signed and has the new key.
	Token string `json:"token,omitempty"`
	Edge  string `json:"edge,omitempty"`
	// Key is set in a renewal that replaces the key of the client certificate.
	Key ed25519.PublicKey `json:"key,omitempty"`
	Run Run               `json:"run,omitempty"` // of the process that renews

	// Former is set in a join by a host that has had this edge id: it is the Identity.Enrollment of that time.
	Former string `json:"former,omitempty"`
	// Appeal is the key under which the core lists an edge with its Refusal. Without a Refusal, the edge has got in.
	Appeal    ed25519.PublicKey `json:"appeal,omitempty"`
	Refusal   *Refusal          `json:"refusal,omitempty"`
	CanAppeal bool              `json:"can_appeal,omitempty"` // always set; a gateway of 0.0.2211 reads it

	CheckIn *CheckIn `json:"check_in,omitempty"`
}

// A Grant is the response to an Application.
type Grant struct {
	Chain [][]byte `json:"chain"`         // the edge's certificate, and then the authorities that it trusts from now on
	Swap  Swap     `json:"swap,omitzero"` // the response to a CheckIn
	// Admitted marks the certificate of an admission. Without it, the response to an appeal has no use.
	Admitted bool `json:"admitted,omitempty"`
}

// Verify returns the identity in a client's certificates, and the time until they have to be renewed.
// The error is RenewalDue if none is left.
func (a *Authority) Verify(chain []*x509.Certificate, now time.Time) (*Identity, time.Duration, error) {
	id, err := a.identify(chain)
	if err != nil {
		return nil, 0, err
	}
	retired := id.Authority == a.Fingerprint() && len(chain)-1 > len(a.chain) // the edge must stop trusting them
	if retired || a.supersedes(chain[1:]) {
		return nil, 0, RenewalDue.Refusef("the authority has changed")
	}
	left := chain[0].NotAfter.Sub(now)
	if left <= lifetime/3 || left > lifetime+clockSlack {
		return nil, 0, RenewalDue.Refusef("the certificate is valid until %s", chain[0].NotAfter.Format(time.DateOnly))
	}
	return id, left - lifetime/3, nil
}

func (a *Authority) identify(chain []*x509.Certificate) (*Identity, error) {
	if verify(chain, x509.ExtKeyUsageClientAuth, a.Trusted()) != nil {
		return nil, EdgeRevoked.Refusef("the edge's certificate is not from this core's authority")
	}
	return identityOf(chain)
}

// Issue answers an application that has arrived with a client's certificates. The Grant may be handed out once the
// masters have recorded the Request.
func (a *Authority) Issue(client []*x509.Certificate, app Application, now time.Time) (*Request, *Grant, error) {
	if !IsEdge(client) || keyOf(client[0]) == nil || app.Key != nil && len(app.Key) != ed25519.PublicKeySize {
		return nil, nil, errors.New("an edge needs a client certificate with an Ed25519 key")
	}
	key := keyOf(client[0])
	var req *Request
	var err error
	if app.Token != "" {
		req, err = a.join(app, key, now)
	} else if req, err = a.renew(client, app); app.Key != nil {
		key = app.Key
	}
	if err != nil {
		return nil, nil, err
	}
	if app.CheckIn != nil && validMark.MatchString(app.CheckIn.Mark) {
		req.CheckIn = app.CheckIn
	}
	req.Identity.Key, req.Identity.Authority = fingerprintOf(key), a.Fingerprint()
	chain, err := a.sign(edgeTemplate(req.Identity, now.Add(lifetime)), key)
	return req, &Grant{Chain: chain}, err
}

func (a *Authority) join(app Application, key ed25519.PublicKey, now time.Time) (*Request, error) {
	t, err := ParseToken(app.Token)
	if err == nil {
		err = cargo.CheckEdge(app.Edge)
	}
	switch {
	case err != nil:
		return nil, JoinDenied.Refusef("%v", err)
	case t.Authority != a.Fingerprint():
		return nil, JoinDenied.Refusef("the authority has been rotated since the token was made")
	case !hmac.Equal(t.mac, a.mac(t.signed)):
		return nil, JoinDenied.Refusef("the token is damaged; copy it again")
	case cmp.Or(t.Edge, app.Edge) != app.Edge:
		return nil, JoinDenied.Refusef("the token is for edge %s, not %s", t.Edge, app.Edge)
	}
	return &Request{Uses: t.Uses, Named: t.Edge != "", Expired: t.expired(now), Former: app.Former, Identity: Identity{
		Edge: app.Edge, Send: topicsOf(t.Send, app.Edge), Receive: topicsOf(t.Receive, app.Edge), Keeps: t.Keeps(),
		Enrollment: shortID(string(fingerprintOf(key))), Token: t.ID(), Joined: now.UnixMilli(),
	}}, nil
}

func (a *Authority) renew(client []*x509.Certificate, app Application) (*Request, error) {
	id, err := a.identify(client)
	if err != nil {
		return nil, err
	}
	id.Run = app.Run
	req := &Request{Identity: *id}
	if app.Key != nil {
		req.Replaces = id.Key
		req.Identity.Generation++
	}
	return req, nil
}

func edgeTemplate(id Identity, expires time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: id.Edge}, URIs: []*url.URL{id.uri()}, NotBefore: always, NotAfter: expires,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
}
