package enroll

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

var errOtherKey = errors.New("the gateway has not sent a certificate for the edge's key")

// A Credential is one certificate of an edge. It never changes.
type Credential struct {
	TLS *tls.Config // without a session cache
}

// A Core takes an application to a gateway, over a connection with the given configuration.
type Core func(context.Context, *tls.Config, Application) (*Grant, error)

// Credential returns the certificate for a new connection. It first joins with the token, which may be nil, if the
// member Needs it. If stale is still the current one, it is renewed.
func (m *Member) Credential(ctx context.Context, core Core, token *Token, stale *Credential) (*Credential, error) {
	if c := m.usable(stale); c != nil {
		return c, nil
	}
	if !m.awaitTurn(ctx) {
		return nil, fmt.Errorf("the core has not issued a certificate yet: %w", context.Cause(ctx))
	}
	defer m.endTurn()
	if c := m.usable(stale); c != nil {
		return c, nil
	}
	var err error
	if stale != nil {
		err = m.refresh(ctx, core)
	} else {
		err = m.ensureJoined(ctx, core, token)
	}
	if err != nil {
		m.note(err)
		return nil, err
	}
	if m.obsolete {
		return nil, ErrNewIdentity
	}
	if err := m.checkIn(ctx, core); err != nil {
		return nil, err
	}
	m.replaceKey(ctx, core)
	r := m.saved()
	c := &Credential{clientConfig(r.Chain, r.Key, r.trusted())}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = c
	return c, nil
}

// usable returns the current certificate, or nil if there is none or it is stale.
func (m *Member) usable(stale *Credential) *Credential {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == stale {
		return nil
	}
	return m.current
}

func (m *Member) awaitTurn(ctx context.Context) bool {
	select {
	case m.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (m *Member) endTurn() { <-m.turn }

// Join gets a certificate with a token, if the member Needs it. A failure leaves the edge's certificate valid.
func (m *Member) Join(ctx context.Context, core Core, token *Token) error {
	if !m.awaitTurn(ctx) {
		return context.Cause(ctx)
	}
	defer m.endTurn()
	return m.join(ctx, core, token)
}

// ensureJoined returns nil if the member has a certificate to connect with.
func (m *Member) ensureJoined(ctx context.Context, core Core, token *Token) error {
	if r := m.saved(); m.o.Master && r.joined() && r.Refusal == nil {
		return nil // hosts with different tokens would replace each other's enrollment at fail-overs
	}
	err := m.join(ctx, core, token)
	r := m.saved()
	if !r.joined() {
		return cmp.Or(err, error(errNotJoined))
	}
	if r.JoinKey != nil && isTransient(err) { // the join may have revoked the old certificate
		return err
	}
	m.mu.Lock()
	m.unused = err
	m.mu.Unlock()
	return nil
}

// refresh renews the certificate. If that was old or another authority's, it also saves the next key.
func (m *Member) refresh(ctx context.Context, core Core) error {
	old, _ := parseChain(m.saved().Chain) // chains in a record have been checked
	if err := m.renew(ctx, core, nil); err != nil {
		return err
	}
	r := m.saved()
	renewed, _ := parseChain(r.Chain)
	aged := renewed[0].NotAfter.Sub(old[0].NotAfter) > lifetime/2
	if r.NextKey == nil && (aged || !renewed[1].Equal(old[1])) {
		r.NextKey = newKey()
		if err := m.save(r); err != nil { // only forwarding can empty a full disk
			m.o.Logger.Warn("the edge keeps its key until the next renewal", "err", err)
		}
	}
	return nil
}

// replaceKey applies for the next key, if one is saved. The core accepts a repetition, so after a failure or a power
// cut, the next start, renewal or refusal leads to another attempt.
func (m *Member) replaceKey(ctx context.Context, core Core) {
	if key := m.saved().NextKey; key != nil {
		if err := m.renew(ctx, core, key); err != nil {
			m.o.Logger.Debug("cannot replace the edge's key; using the current one", "err", err)
		}
	}
}

// isTransient reports whether an application has failed without a verdict on its token.
func isTransient(err error) bool {
	_, otherAuthority := errors.AsType[*tls.CertificateVerificationError](err)
	return err != nil && ReasonOf(err) == "" && !otherAuthority
}

func (m *Member) join(ctx context.Context, core Core, token *Token) error {
	r := m.saved()
	if !r.needs(token) {
		return nil
	}
	if r.JoinKey == nil {
		r.JoinKey = m.appeals.joinKey()
		if err := m.save(r); err != nil {
			return err
		}
	}
	key, template := r.JoinKey, edgeTemplate(Identity{Edge: r.Edge}, never)
	selfSigned, err := x509.CreateCertificate(rand.Reader, template, template, publicOf(key), key)
	if err != nil {
		return err
	}
	app := Application{Token: token.Text(), Edge: r.Edge, CheckIn: m.newCheckIn()}
	if former, err := identityIn(r.Chain); err == nil {
		app.Former = former.Enrollment
	}
	grant, err := core(ctx, clientConfig([][]byte{selfSigned}, key, []Fingerprint{token.Authority}), app)
	if err != nil {
		return err
	}
	return m.acceptEnrollment(record{Edge: r.Edge, Token: token.ID(), Key: key, Addresses: token.Addresses, Empty: r.Empty}, grant)
}

// renew gets a certificate for key, or for the current key if that is nil.
func (m *Member) renew(ctx context.Context, core Core, key ed25519.PrivateKey) error {
	r := m.saved()
	config := clientConfig(r.Chain, r.Key, r.trusted())
	app := Application{Run: m.run}
	if key != nil {
		app.Key, r.Key, r.NextKey = publicOf(key), key, nil
	}
	grant, err := core(ctx, config, app)
	if err != nil {
		return err
	}
	return m.accept(r, grant)
}

func (m *Member) accept(r record, grant *Grant) error {
	chain, err := parseChain(grant.Chain)
	if err != nil || len(chain) < 2 || !publicOf(r.Key).Equal(chain[0].PublicKey) {
		return errOtherKey
	}
	r.Chain, r.Refusal = grant.Chain, nil
	m.keep(r)
	m.note(nil)
	return nil
}

func (r *record) trusted() []Fingerprint {
	chain, _ := parseChain(r.Chain) // it has been checked
	return fingerprintsOf(chain[1:])
}

// Observe takes the outcome of a connection with a Credential, unless an admission has replaced its key meanwhile.
func (m *Member) Observe(ctx context.Context, c *Credential, outcome error) {
	if (ReasonOf(outcome) != "" || m.Refusal() != nil) && m.awaitTurn(ctx) {
		defer m.endTurn()
		if m.saved().Key.Equal(c.TLS.Certificates[0].PrivateKey) {
			m.note(outcome)
		}
	}
}

// note remembers a refusal, or that it has ended. The caller holds turn.
func (m *Member) note(outcome error) {
	refusal, refused := errors.AsType[*Refusal](outcome)
	if outcome != nil && (!refused || refusal.Reason == RenewalDue) {
		return
	}
	if r := m.saved(); r.joined() && (r.Refusal == nil) == refused {
		r.Refusal = refusal
		m.keep(r)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refusal = nil
	if refused {
		m.refusal, m.current = refusal, nil
	}
}
