package enroll

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"
)

// The validity of certificates that never expire (RFC 5280, section 4.1.2.5). All certificates begin in 1970,
// because clocks at the edge may be anywhere.
var (
	always = time.Unix(0, 0)
	never  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

var errOtherAuthority = errors.New("the certificate is from another authority")

// verify checks that a chain for a usage leads to one of the trusted keys. Unlike x509.Certificate.Verify, it ignores
// dates and host names: the authority signs only for its own gateways and edges.
func verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, trusted []Fingerprint) error {
	if len(chain) == 0 || !slices.Contains(chain[0].ExtKeyUsage, usage) {
		return errOtherAuthority
	}
	for i := 1; i < len(chain) && keyOf(chain[i]) != nil && chain[i-1].CheckSignatureFrom(chain[i]) == nil; i++ {
		if slices.Contains(trusted, fingerprintOf(keyOf(chain[i]))) {
			return nil
		}
	}
	return errOtherAuthority
}

func fingerprintsOf(certs []*x509.Certificate) (all []Fingerprint) {
	for _, cert := range certs {
		all = append(all, fingerprintOf(keyOf(cert)))
	}
	return all
}

func parseChain(raw [][]byte) (chain []*x509.Certificate, err error) {
	for _, der := range raw {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, cert)
	}
	return chain, nil
}

func newKey() ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // it never fails
	return ed25519.NewKeyFromSeed(seed)
}

func publicOf(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// protocolName is offered in the TLS handshakes of enrolled edges, so that a gateway presents the authority's
// certificate instead of its operator's. Only HTTP/1.1 is ever negotiated.
const protocolName = "sluice-edge"

// FromEdge reports whether a handshake is that of an edge that has joined or wants to.
func FromEdge(hello *tls.ClientHelloInfo) bool {
	return slices.Contains(hello.SupportedProtos, protocolName)
}

// clientConfig returns the configuration of an edge's connections to its gateways.
func clientConfig(chain [][]byte, key ed25519.PrivateKey, trusted []Fingerprint) *tls.Config {
	own, _ := parseChain(chain) // it has been checked
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocolName, "http/1.1"},
		Certificates:       []tls.Certificate{{Certificate: chain, PrivateKey: key}},
		InsecureSkipVerify: true, // VerifyConnection does it
		VerifyConnection: func(s tls.ConnectionState) error {
			// A gateway no longer sends the authority that it has retired.
			if verify(withParent(s.PeerCertificates, own[1:]), x509.ExtKeyUsageServerAuth, trusted) == nil {
				return nil
			}
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: errors.New(
				"the server lacks the authority that this edge trusts: a proxy ends TLS, the core has another gateway.authority, or the authority has been retired")}
		},
	}
}
