package enroll

import (
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"time"
)

// An Applicant is a host that has shown a genuine token or certificate, and that the core has refused.
type Applicant struct {
	Key      Fingerprint `json:"key"`      // that an admission lets in
	Identity Identity    `json:"identity"` // of its certificate, or the one that its token would give
	Address  string      `json:"address"`
	Refusal  Refusal     `json:"refusal"`         // zero once the host has got in
	Cause    Cause       `json:"cause,omitempty"` // a master sets it

	Joining bool   `json:"joining,omitempty"` // it has shown a token
	Named   bool   `json:"named,omitempty"`   // see Request
	Former  string `json:"former,omitempty"`  // see Application
	Mark    string `json:"mark,omitempty"`    // see CheckIn
	Retired bool   `json:"retired,omitempty"` // its certificate is from the last retired authority, whose key may have leaked
}

// A Cause is the kind of an Applicant. It decides what an admission does by default.
type Cause string

// The causes.
const (
	CauseToken    Cause = "token"
	CauseClone    Cause = "clone"
	CauseOutdated Cause = "outdated-key"
	CauseRevoked  Cause = "revoked"
	CauseReplaced Cause = "replaced" // another host has joined under its id
	CauseReturned Cause = "returned" // it is back in the place of the store that had replaced it
)

// Short returns the form that operators type: the first 96 bits in hexadecimal, which cannot look like a flag.
func (f Fingerprint) Short() string {
	sum, _ := encoding.DecodeString(string(f)) // a malformed one matches no key
	return hex.EncodeToString(sum[:min(len(sum), 12)])
}

// IsListed reports whether an error refuses the join of a host that an operator can admit.
func IsListed(err error) bool {
	refusal, ok := errors.AsType[*Refusal](err)
	return ok && refusal.Listed
}

// AdmitCommand returns the command that lets the key in.
func (f Fingerprint) AdmitCommand() string { return "sluice edge admit " + f.Short() }

// Credential identifies the token or the enrollment that the applicant has shown.
func (a *Applicant) Credential() string {
	if a.Retired { // one key can have made them all
		return "retired"
	}
	if a.Joining {
		return a.Identity.Token
	}
	return a.Identity.Enrollment
}

// Applicant describes the sender of an application. It fails for a stranger.
// That includes a host with a token from before a rotation, because the key that could verify the token is gone.
func (a *Authority) Applicant(client []*x509.Certificate, app Application, now time.Time) (*Applicant, error) {
	withRetired := Authority{key: a.key, chain: withParent(a.chain, client)} // the grant is discarded
	req, _, err := withRetired.Issue(client, Application{Token: app.Token, Edge: app.Edge, CheckIn: app.CheckIn}, now)
	if err != nil {
		return nil, err
	}
	return &Applicant{
		Key: fingerprintOf(app.applicantKey(client)), Identity: req.Identity, Mark: cmp.Or(req.CheckIn, new(CheckIn)).Mark,
		Joining: app.Token != "", Named: req.Named, Former: app.Former,
		Retired: app.Token == "" && verify(client, x509.ExtKeyUsageClientAuth, a.Trusted()) != nil,
	}, nil
}

// IssueAdmitted is Issue for an applicant that has been admitted with an identity.
func (a *Authority) IssueAdmitted(id Identity, client []*x509.Certificate, app Application, now time.Time) (*Request, *Grant, error) {
	signed, err := a.sign(edgeTemplate(id, now), app.applicantKey(client))
	if err != nil {
		return nil, nil, err
	}
	admitted, err := parseChain(signed)
	if err != nil {
		return nil, nil, err
	}
	if app.Appeal != nil { // the sender has not proved that it has this key, so it must not exchange it for another
		app.Key = nil
	}
	req, grant, err := a.Issue(admitted, Application{Key: app.Key}, now)
	if err == nil {
		grant.Admitted = true
	}
	return req, grant, err
}

func (app *Application) applicantKey(client []*x509.Certificate) ed25519.PublicKey {
	if len(app.Appeal) == ed25519.PublicKeySize {
		return app.Appeal
	}
	return keyOf(client[0])
}

// Origin returns the edge id under which the host forwards.
func (id *Identity) Origin() string { return cmp.Or(id.Rescues, id.Edge) }
