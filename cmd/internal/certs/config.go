package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/text/pemfile"
)

// listenerFiles are the loaded files of a listener's TLS section.
type listenerFiles struct {
	own      *certificate
	clientCA *certificate // nil if clients need no certificate
}

func (cache *Cache) loadListenerFiles(o configs.TLS) (l listenerFiles, err error) {
	l.own, err = cache.getForListener(pemFiles{certFile: o.Cert, keyFile: o.Key})
	if err == nil && o.ClientCA != "" {
		l.clientCA, err = cache.getForListener(pemFiles{certFile: o.ClientCA, forClients: true})
	}
	return l, err
}

// ServerConfig returns the TLS configuration of a listener, or nil if it has no certificate.
func (cache *Cache) ServerConfig(o configs.TLS) (*tls.Config, error) {
	if o.Cert == "" {
		return nil, nil
	}
	l, err := cache.loadListenerFiles(o)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return l.own.current().pair, nil },
		MinVersion:     tls.VersionTLS12,
	}
	if l.clientCA != nil {
		// Unlike ClientCAs, the callback sees the file's current content, also when a session is resumed.
		config.ClientAuth, config.VerifyConnection = tls.RequireAnyClientCert, l.verifyClient
	}
	return config, nil
}

// Certifies reports whether the certificate of a listener is loaded and names host.
func (cache *Cache) Certifies(o configs.TLS, host string) bool {
	c := cache.lookup(pemFiles{certFile: o.Cert, keyFile: o.Key})
	return c != nil && c.current().certs[0].VerifyHostname(host) == nil
}

// verifyClient checks the client's certificate, if it has sent one. ClientAuth decides whether it must.
func (l listenerFiles) verifyClient(state tls.ConnectionState) error {
	chain := state.PeerCertificates
	if len(chain) == 0 || l.isOwn(chain[0]) {
		return nil
	}
	cas := l.clientCA.current()
	if err := cas.verify(chain, x509.VerifyOptions{Roots: cas.clientRoots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		return fmt.Errorf("the client's certificate %q is rejected: %w", chain[0].Subject, err)
	}
	return nil
}

// isOwn reports whether a peer has the listener's certificate, and so its key. Such a peer is this node, or one with
// a copy of its files. It is trusted whatever the certificate's names, purposes and dates.
func (l listenerFiles) isOwn(peer *x509.Certificate) bool {
	s := l.own.state()
	return peer.Equal(s.current.certs[0]) || s.pending != nil && peer.Equal(s.pending.certs[0])
}

// verify checks that a peer's chain leads to one of the bundle's CAs: those in o, or else those for servers.
func (b *bundle) verify(chain []*x509.Certificate, o x509.VerifyOptions) error {
	o.Roots = cmp.Or(o.Roots, b.serverRoots)
	o.Intermediates = poolOf(chain[1:])
	verified, err := chain[0].Verify(o)
	b.markUsed(verified)
	return err
}

// ClientConfig returns the TLS configuration for an upstream, or nil if TLS is disabled.
func (cache *Cache) ClientConfig(o configs.ClientTLS) (*tls.Config, error) {
	if !o.Enabled {
		return nil, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if o.CA != "" {
		ca, err := cache.load(pemFiles{certFile: o.CA}) // not get: new content counts as a change of the configuration
		if err != nil {
			return nil, err
		}
		config.RootCAs = ca.state().roots()
		config.VerifyConnection = func(state tls.ConnectionState) error {
			ca.current().markUsed(state.VerifiedChains)
			return nil
		}
	}
	if o.Cert != "" {
		c, err := cache.get(pemFiles{certFile: o.Cert, keyFile: o.Key})
		if err != nil {
			return nil, err
		}
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.current().pair, nil }
	}
	return config, nil
}

// roots returns the current and the pending CAs, so that the pool needs no change when the pending ones become valid.
func (s *versions) roots() *x509.CertPool {
	if s.pending == nil {
		return s.current.serverRoots
	}
	return pemfile.Pool(slices.Concat(s.current.blocks, s.pending.blocks), pemfile.Servers)
}
