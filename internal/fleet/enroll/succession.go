package enroll

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strconv"
)

// After a restore, or a rotation on each host, an edge and a gateway can have different parts of one tree of
// authorities:
//
//	they have one in common                 the edge connects, and renews if the gateway's is newer
//	the gateway has retired the edge's      the edge is refused, and may appeal
//	the edge has retired the gateway's      the edge does not connect, but shows its certificate

// rankOf orders authorities by their creation, so that gateways which differ agree on the newest. It is 0 for those of
// earlier releases.
func rankOf(authority *x509.Certificate) int64 {
	rank, _ := strconv.ParseInt(authority.Subject.SerialNumber, 10, 64)
	return rank
}

// supersedes reports whether an edge should move to a from its own authorities, of which the first has signed it.
func (a *Authority) supersedes(others []*x509.Certificate) bool {
	keys := fingerprintsOf(others)
	return slices.Contains(a.Trusted()[1:], keys[0]) || !slices.Contains(keys, a.Fingerprint()) && rankOf(a.chain[0]) > rankOf(others[0])
}

// withParent returns a chain that continues with the candidate which has signed its last certificate, if any has.
func withParent(chain, candidates []*x509.Certificate) []*x509.Certificate {
	for _, c := range candidates[:min(len(candidates), maxAuthorities+1)] {
		if len(chain) > 0 && keyOf(c) != nil && chain[len(chain)-1].CheckSignatureFrom(c) == nil {
			return append(slices.Clip(chain), c)
		}
	}
	return chain
}

// RetiredBy returns the identity in a client's certificates if they are a successor's of a, and that has retired a.
// Otherwise it returns nil.
func (a *Authority) RetiredBy(client []*x509.Certificate) *Identity {
	if slices.ContainsFunc(client, func(c *x509.Certificate) bool { return slices.ContainsFunc(a.chain, c.Equal) }) {
		return nil
	}
	id, _ := a.identify(withParent(client, a.chain))
	return id
}

// ForRetiredGateway returns a configuration if a handshake has failed on a gateway with the authority that the edge has
// last retired, and else nil. A handshake with it tells that core why its edges stay away. Nothing else may be sent.
func (c *Credential) ForRetiredGateway(failure error) *tls.Config {
	untrusted, ok := errors.AsType[*tls.CertificateVerificationError](failure)
	if !ok {
		return nil
	}
	own, _ := parseChain(c.TLS.Certificates[0].Certificate) // it has been checked
	retired := fingerprintsOf(withParent(own, untrusted.UnverifiedCertificates)[len(own):])
	if len(retired) == 0 {
		return nil
	}
	config := c.TLS.Clone()
	config.VerifyConnection = func(s tls.ConnectionState) error {
		return verify(s.PeerCertificates, x509.ExtKeyUsageServerAuth, retired)
	}
	return config
}
