package certs

import (
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// A certificate expires soon in the last sixth of its life, but for at most two weeks. Automatic renewal usually
// comes when a third is left.
const (
	expiryWarningShare = 6
	maxExpiryWarning   = 14 * 24 * time.Hour
)

var (
	// certificateInvalid is reported when a certificate, its issuer or a needed CA has expired or is not yet valid.
	certificateInvalid = health.Kind{Code: "certificate-invalid", Severity: health.Degraded,
		Fix: "Set this host's clock if it is wrong, or else replace the certificate's files. No restart is needed."}
	// certificateExpiring is reported when a certificate expires within two weeks, and is in the last sixth of its life.
	certificateExpiring = health.Kind{Code: "certificate-expiring", Severity: health.Degraded,
		Fix: "Renew the certificate and replace its files. No restart is needed."}
	// certificateNotAdopted is reported when a new certificate is not valid at present, so that the previous one stays in use.
	certificateNotAdopted = health.Kind{Code: "certificate-not-adopted", Severity: health.Degraded,
		Fix: "Set this host's clock if it is wrong, or else put a valid certificate into the file. A restart would use the invalid one."}
	// certificateUnreadable is reported when a certificate's new files cannot be loaded, so that the previous one stays in use.
	certificateUnreadable = health.Kind{Code: "certificate-unreadable", Severity: health.Degraded,
		Fix: "Put a matching certificate and key into the files, or the next start fails."}
	// certificateIncomplete is reported when a block in the file of a certificate chain or of gateway.authority cannot be read.
	certificateIncomplete = health.Kind{Code: "certificate-incomplete", Severity: health.Degraded,
		Fix: "Put the whole chain into the file, or remove a block that does not belong to it. A restart would use the chain as it is."}
	// caLeftOut is reported when a block of a CA file cannot be read or is not trusted. The file's other CAs are used.
	caLeftOut = health.Kind{Code: "ca-left-out", Severity: health.Notice,
		Fix: "Replace the block if a peer needs it, or else remove it. No restart is needed."}
)

// Problems returns the problems of all certificates and CAs in use.
func (cache *Cache) Problems() []health.Problem {
	var found health.List
	for _, c := range cache.inUse() {
		for _, p := range c.problems(time.Now()) {
			// A self-signed certificate can be its own CA file.
			if !slices.ContainsFunc(found, func(q health.Problem) bool { return q.Code == p.Code && q.Cause == p.Cause }) {
				found = append(found, p)
			}
		}
	}
	return found
}

// LeftOut names the blocks that cannot be used in all files that were loaded. It is for commands, which have no status.
func (cache *Cache) LeftOut() string {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	var all []string
	for _, c := range cache.entries {
		if leftOut := c.current().leftOut; leftOut != "" {
			all = append(all, leftOut)
		}
	}
	return strings.Join(all, "; ")
}

func (c *certificate) problems(now time.Time) (found health.List) {
	s := c.state()
	for _, cert := range s.current.needed(now) {
		if reason := invalidReason(cert, now); reason != "" {
			found.Addf(certificateInvalid, c.certFile, "the certificate %q in %s %s, so handshakes that need it fail", cert.Subject, c.certFile, reason)
		} else if expiresSoon(cert, now) {
			found.Addf(certificateExpiring, c.certFile, "the certificate %q in %s expires at %s", cert.Subject, c.certFile, timestamp(cert.NotAfter))
		}
	}
	if s.pending != nil && s.pending.isIncomplete() {
		found.Addf(certificateIncomplete, c.certFile, "%s; the previous certificate stays in use while it is valid", s.pending.leftOut)
	} else if s.current.isIncomplete() {
		found.Addf(certificateIncomplete, c.certFile, "%s; peers that need it cannot connect", s.current.leftOut)
	} else if s.current.leftOut != "" {
		found.Addf(caLeftOut, c.certFile, "%s", s.current.leftOut)
	}
	if s.pending != nil {
		for _, cert := range s.pending.needed(now) {
			if reason := invalidReason(cert, now); reason != "" {
				found.Addf(certificateNotAdopted, c.certFile, "the new certificate %q in %s %s; the previous one stays in use", cert.Subject, c.certFile, reason)
			}
		}
	}
	if err := c.loadError.Load(); err != nil {
		found.Addf(certificateUnreadable, c.certFile, "%v; the previous one stays in use", *err)
	}
	return found
}

// needed returns the certificates whose dates matter: a whole chain, or the CAs that have verified a peer.
// A CA file may also have CAs that no peer needs. Until a CA is used, only the valid CA that expires last counts.
func (b *bundle) needed(now time.Time) []*x509.Certificate {
	if b.pair != nil {
		return b.certs
	}
	var used []*x509.Certificate
	best := b.certs[0]
	for _, cert := range b.certs {
		if _, ok := b.used.Load(cert); ok {
			used = append(used, cert)
		}
		if isValid(cert, now) && (!isValid(best, now) || cert.NotAfter.After(best.NotAfter)) {
			best = cert
		}
	}
	if used == nil {
		return []*x509.Certificate{best}
	}
	return used
}

// invalidReason returns why a certificate is not valid now, or "" if it is.
func invalidReason(cert *x509.Certificate, now time.Time) string {
	switch {
	case now.After(cert.NotAfter):
		return "expired at " + timestamp(cert.NotAfter)
	case now.Before(cert.NotBefore):
		return "is not valid before " + timestamp(cert.NotBefore)
	}
	return ""
}

func expiresSoon(cert *x509.Certificate, now time.Time) bool {
	return cert.NotAfter.Sub(now) < min(cert.NotAfter.Sub(cert.NotBefore)/expiryWarningShare, maxExpiryWarning)
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
