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

// A Credential is one certificate of an edge. It never changes.
type Credential struct {
	TLS *tls.Config // without a session cache
}

// A Core takes an application to a gateway, over a connection with the given configuration.
type Core func(context.Context, *tls.Config, Application) (*Grant, error)

// Credential returns the certificate for a new connection. The first call that succeeds joins with the token, which
// may be nil, or else replaces the key. If stale is still the current one, it is renewed.
func (m *Member) Credential(ctx context.Context, core Core, token *Token, stale *Credential) (*Credential, error) {
	if c, err := m.usable(stale); c != nil || err != nil {
		return c, err
	}
	if !m.awaitTurn(ctx) {
		return nil, fmt.Errorf("the core has not issued a certificate yet: %w", context.Cause(ctx))
	}
	defer m.endTurn()
	if c, err := m.usable(stale); c != nil || err != nil {
		return c, err
	}
	var err error
	if stale != nil {
		err = m.renew(ctx, core, nil)
	} else {
		err = m.getOwnKey(ctx, core, token)
	}
	if m.note(err); err != nil {
		return nil, err
	}
	r := m.saved()
	c := &Credential{clientConfig(r.Chain, r.Key, r.trusted())}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = c
	return c, nil
}

// usable returns nil twice if the core has to be asked. A clone never asks again, or it could win while the
// original is offline.
func (m *Member) usable(stale *Credential) (*Credential, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case ReasonOf(m.refusal) == Cloned:
		return nil, m.refusal
	case m.current == stale:
		return nil, nil
	}
	return m.current, nil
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

// getOwnKey gets a certificate for a key that this run has made.
//
//	step             after a power cut, the next run
//	save a new key   applies for that key, and then replaces it too
//	apply            does the same; the core accepts the repetition
//	save the grant   replaces the key
func (m *Member) getOwnKey(ctx context.Context, core Core, token *Token) error {
	err := m.join(ctx, core, token)
	r := m.saved()
	if !r.joined() {
		return cmp.Or(err, error(errNotJoined))
	}
	if r.JoinKey != nil && isTransient(err) { // the old key may be a backup's, which the core would refuse permanently
		return err
	}
	m.mu.Lock()
	m.unused = err
	m.mu.Unlock()
	for ; !m.offered.Equal(r.Key); r = m.saved() {
		if r.NextKey == nil {
			r.NextKey = newKey()
			if err := m.save(r); err != nil { // only forwarding can empty a full disk
				m.o.Logger.Warn("the edge keeps its key, so a clone may stay unnoticed until the next start", "err", err)
				return nil
			}
			m.offered = r.NextKey
		}
		if err := m.renew(ctx, core, r.NextKey); err != nil {
			return err
		}
	}
	return nil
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
		r.JoinKey = newKey()
		if err := m.save(r); err != nil {
			return err
		}
		m.offered = r.JoinKey
	}
	key, template := r.JoinKey, edgeTemplate(Identity{Edge: r.Edge}, never)
	selfSigned, err := x509.CreateCertificate(rand.Reader, template, template, publicOf(key), key)
	if err != nil {
		return err
	}
	grant, err := core(ctx, clientConfig([][]byte{selfSigned}, key, []Fingerprint{token.Authority}), Application{Token: token.Text(), Edge: r.Edge})
	if err != nil {
		return err
	}
	m.o.Logger.Info("joined", "edge", r.Edge)
	return m.accept(record{Edge: r.Edge, Token: token.ID(), Key: key}, grant)
}

// renew gets a certificate for key, or for the current key if that is nil.
func (m *Member) renew(ctx context.Context, core Core, key ed25519.PrivateKey) error {
	r := m.saved()
	config := clientConfig(r.Chain, r.Key, r.trusted())
	var app Application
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
		return errors.New("the gateway has not sent a certificate for the edge's key")
	}
	r.Chain, r.Refusal = grant.Chain, nil
	m.keep(r)
	return nil
}

func (r *record) trusted() []Fingerprint {
	chain, _ := parseChain(r.Chain) // it has been checked
	return fingerprintsOf(chain[1:])
}

// Observe takes the outcome of a connection with a Credential.
func (m *Member) Observe(ctx context.Context, outcome error) {
	if ReasonOf(outcome) != ReasonOf(m.Refusal()) && m.awaitTurn(ctx) {
		defer m.endTurn()
		m.note(outcome)
	}
}

// note remembers a refusal, or that it has ended. The caller holds turn.
func (m *Member) note(outcome error) {
	refusal, refused := errors.AsType[*Refusal](outcome)
	if outcome != nil && (!refused || refusal.Reason == RenewalDue) || ReasonOf(m.Refusal()) == Cloned {
		return
	}
	if r := m.saved(); r.joined() && (r.Refusal == nil) == refused {
		r.Refusal = refusal
		m.keep(r)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refusal = nil; refused {
		m.refusal = refusal
	}
}
