package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/text/pemfile"
)

// pemFiles name a certificate chain and its key or, without a key, a file of CAs.
type pemFiles struct {
	certFile, keyFile string
	forClients        bool // the CAs are those of a listener's clients, and not of servers
}

// A bundle is the content of pemFiles at one time.
type bundle struct {
	certs   []*x509.Certificate // never empty; a chain has its leaf first
	pair    *tls.Certificate    // nil for a CA file
	leftOut string              // names the blocks of certFile that cannot be used
	digest  [sha256.Size]byte   // of certFile

	blocks                   []pemfile.Block // the CAs, or the issuers in a chain
	serverRoots, clientRoots *x509.CertPool  // of blocks; a chain has none for clients
	used                     sync.Map        // the CAs in certs that have verified a peer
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

func (b *bundle) equal(other *bundle) bool { return b.digest == other.digest }

// isIncomplete reports whether b is a chain with a block that cannot be read.
func (b *bundle) isIncomplete() bool { return b.pair != nil && b.leftOut != "" }

// mayReplace reports whether b is to be used in place of current. An incomplete chain may still suit some peers, so
// it replaces only a certificate that suits none.
func (b *bundle) mayReplace(current *bundle, now time.Time) bool {
	if b.isIncomplete() {
		return current.validity(now) == invalid
	}
	return b.validity(now) >= current.validity(now)
}

// markUsed records the CAs at the ends of verified chains.
func (b *bundle) markUsed(chains [][]*x509.Certificate) {
	for _, chain := range chains {
		if i := slices.IndexFunc(b.certs, chain[len(chain)-1].Equal); i >= 0 {
			b.used.Store(b.certs[i], true)
		}
	}
}

// A certificate is a cache entry, which tracks the content of pemFiles. The first content is used even if it is incomplete,
// and whatever its dates, because the clock may be wrong. New content stays pending until it may replace the current one.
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
		if s.pending == nil || !s.pending.mayReplace(s.current, now) {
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
