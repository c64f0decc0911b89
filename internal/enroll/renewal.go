package enroll

import (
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
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("the core has not issued a certificate yet: %w", context.Cause(ctx))
	}
	if c, err := m.usable(stale); c != nil || err != nil {
		return c, err
	}
	var err error
	if stale != nil {
		err = m.apply(ctx, core, nil, nil)
	} else {
		err = m.replaceKey(ctx, core, token)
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

// replaceKey gets a certificate for a key that this run has made.
//
//	step             after a power cut, the next run
//	save NextKey     applies for that key, and then replaces it too
//	apply            does the same; the core accepts the repetition
//	save the grant   replaces the key
func (m *Member) replaceKey(ctx context.Context, core Core, token *Token) error {
	if r := m.saved(); !r.joined() && token == nil {
		return errNotJoined
	} else if r.NextKey != nil && !m.offered {
		if err := m.apply(ctx, core, token, r.NextKey); err != nil {
			return err
		}
	}
	if r := m.saved(); r.NextKey == nil {
		r.NextKey = newKey()
		if err := m.save(r); err != nil && r.joined() { // only forwarding can empty a full disk
			m.o.Logger.Warn("the edge keeps its key, so a clone may stay unnoticed until the next start", "err", err)
			return nil
		} else if err != nil {
			return err
		}
		m.offered = true
	}
	return m.apply(ctx, core, token, m.saved().NextKey)
}

// apply gets a certificate for key, or for the current key if that is nil.
func (m *Member) apply(ctx context.Context, core Core, token *Token, key ed25519.PrivateKey) error {
	r := m.saved()
	config, app, err := r.application(token, key)
	if err != nil {
		return err
	}
	grant, err := core(ctx, config, app)
	if err != nil {
		return err
	}
	if key != nil {
		r.Key, r.NextKey = key, nil
	}
	chain, err := parseChain(grant.Chain)
	if err != nil || len(chain) < 2 || !publicOf(r.Key).Equal(chain[0].PublicKey) {
		return errors.New("the gateway has not sent a certificate for the edge's key")
	}
	if !r.joined() {
		r.Token = token.ID()
		m.o.Logger.Info("joined", "edge", r.Edge)
	}
	r.Chain, r.Refusal = grant.Chain, nil
	m.keep(r)
	return nil
}

func (r *record) application(token *Token, key ed25519.PrivateKey) (*tls.Config, Application, error) {
	if r.joined() {
		var app Application
		if key != nil {
			app.Key = publicOf(key)
		}
		return clientConfig(r.Chain, r.Key, r.trusted()), app, nil
	}
	template := edgeTemplate(Identity{Edge: r.Edge}, never)
	selfSigned, err := x509.CreateCertificate(rand.Reader, template, template, publicOf(key), key)
	return clientConfig([][]byte{selfSigned}, key, []Fingerprint{token.Authority}), Application{Token: token.Text(), Edge: r.Edge}, err
}

func (r *record) trusted() []Fingerprint {
	chain, _ := parseChain(r.Chain) // it has been checked
	return fingerprintsOf(chain[1:])
}

// Observe takes the outcome of a connection with a Credential.
func (m *Member) Observe(ctx context.Context, outcome error) {
	if ReasonOf(outcome) == ReasonOf(m.Refusal()) {
		return
	}
	select {
	case m.turn <- struct{}{}:
		m.note(outcome)
		<-m.turn
	case <-ctx.Done():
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
