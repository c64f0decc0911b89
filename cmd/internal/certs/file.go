package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/text/textfile"
)

// pemFiles name a certificate chain and its key or, without a key, a file of CAs.
type pemFiles struct{ certFile, keyFile string }

// A bundle is the content of pemFiles at one time.
type bundle struct {
	certs []*x509.Certificate // never empty; a chain has its leaf first
	pair  *tls.Certificate    // nil for a CA file
	pool  *x509.CertPool      // the CAs, or the issuers in a chain
	used  sync.Map            // the CAs in certs that have verified a peer
}

func (f pemFiles) read() (*bundle, error) {
	if f.keyFile == "" {
		return readCAs(f.certFile)
	}
	certPEM, err := textfile.Read(f.certFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate: %w", err)
	}
	keyPEM, err := textfile.Read(f.keyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate's key: %w", err)
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate %s with the key %s: %w", f.certFile, f.keyFile, err)
	}
	certs := parseCertificates(certPEM) // X509KeyPair has parsed the first
	return &bundle{certs: certs, pair: &pair, pool: poolOf(certs[1:])}, nil
}

func readCAs(file string) (*bundle, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("cannot load the CA: %w", err)
	}
	certs := parseCertificates(text)
	if len(certs) == 0 {
		return nil, fmt.Errorf("cannot load the CA: %s holds no certificate in PEM format", file)
	}
	return &bundle{certs: certs, pool: poolOf(certs)}, nil
}

// parseCertificates returns the certificates in PEM text. It skips blocks that Go cannot parse, because other
// programs that use the file may understand them.
func parseCertificates(text []byte) (certs []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			certs = append(certs, cert)
		}
	}
	return certs
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}

// A validity ranks bundles by how many peers accept them.
type validity int

const (
	invalid   validity = iota
	validLeaf          // an issuer is invalid, which peers with another path to a root ignore
	valid
)

func (b *bundle) validity(now time.Time) validity {
	needed := b.needed(now)
	switch {
	case !slices.ContainsFunc(needed, func(c *x509.Certificate) bool { return !isValid(c, now) }):
		return valid
	case isValid(needed[0], now):
		return validLeaf
	}
	return invalid
}

func isValid(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

func (b *bundle) equal(other *bundle) bool {
	return slices.EqualFunc(b.certs, other.certs, (*x509.Certificate).Equal)
}

// markUsed records the CAs at the ends of verified chains.
func (b *bundle) markUsed(chains [][]*x509.Certificate) {
	for _, chain := range chains {
		if i := slices.IndexFunc(b.certs, chain[len(chain)-1].Equal); i >= 0 {
			b.used.Store(b.certs[i], true)
		}
	}
}

// A certificate is a cache entry, which tracks the content of pemFiles. The first content is used whatever its dates,
// because the clock may be wrong. New content stays pending while the current content has a higher validity.
type certificate struct {
	pemFiles
	usedByListener atomic.Bool
	content        atomic.Pointer[versions]
	loadError      atomic.Pointer[error] // of the last reload; nil if it succeeded
}

// versions are the contents that a certificate has at one time. They are immutable.
type versions struct {
	current *bundle
	pending *bundle // nil unless the files have content that is not adopted
}

// state returns the versions, after adopting a pending one that has become valid enough.
func (c *certificate) state() *versions {
	for {
		s, now := c.content.Load(), time.Now()
		if s.pending == nil || s.pending.validity(now) < s.current.validity(now) {
			return s
		}
		c.content.CompareAndSwap(s, &versions{current: s.pending})
	}
}

func (c *certificate) current() *bundle { return c.state().current }

// load reads the files, and reports whether they have new content. Calls must not overlap.
func (c *certificate) load() (changed bool, err error) {
	b, err := c.read()
	if err != nil {
		return false, err
	}
	if c.content.CompareAndSwap(nil, &versions{current: b}) {
		return true, nil
	}
	old := c.state()
	if old.current.equal(b) {
		c.content.Store(&versions{current: old.current})
		return false, nil
	}
	c.content.Store(&versions{current: old.current, pending: b})
	c.state() // adopt b now if possible, so that its later expiry does not restore the old content
	return old.pending == nil || !old.pending.equal(b), nil
}
