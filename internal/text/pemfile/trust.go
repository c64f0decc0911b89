package pemfile

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"slices"
)

// A Purpose is the kind of peer that a CA verifies, as the identifier of its extended key usage.
type Purpose asn1.ObjectIdentifier

// The purposes of TLS.
var (
	Servers = Purpose{1, 3, 6, 1, 5, 5, 7, 3, 1}
	Clients = Purpose{1, 3, 6, 1, 5, 5, 7, 3, 2}
)

var anyPurpose = asn1.ObjectIdentifier{2, 5, 29, 37, 0}

// trustSettings are the first fields of OpenSSL's X509_CERT_AUX.
type trustSettings struct {
	Trusted  []asn1.ObjectIdentifier `asn1:"optional"`
	Rejected []asn1.ObjectIdentifier `asn1:"optional,tag:0"`
}

// Rejects reports whether the trust settings of b exclude a purpose. As in OpenSSL, a rejection comes first, and a list
// of trusted purposes excludes all others.
func (b Block) Rejects(purpose Purpose) bool {
	covers := func(id asn1.ObjectIdentifier) bool {
		return id.Equal(asn1.ObjectIdentifier(purpose)) || id.Equal(anyPurpose)
	}
	s := b.settings
	return slices.ContainsFunc(s.Rejected, covers) || s.Trusted != nil && !slices.ContainsFunc(s.Trusted, covers)
}

// Pool returns the certificates in blocks as roots for a purpose. One that a block rejects is no root, even if another
// block has it too, and no chain to another root may contain it.
func Pool(blocks []Block, purpose Purpose) *x509.CertPool {
	rejected := map[string]bool{}
	for _, b := range blocks {
		if b.Rejects(purpose) {
			rejected[string(b.Bytes)] = true
		}
	}
	isRejected := func(c *x509.Certificate) bool { return rejected[string(c.Raw)] }
	checkChain := func(chain []*x509.Certificate) error {
		if slices.ContainsFunc(chain, isRejected) {
			return errors.New("the trust settings in the CA file reject a certificate of the chain")
		}
		return nil
	}
	pool := x509.NewCertPool()
	for _, b := range blocks {
		if b.Certificate != nil && !isRejected(b.Certificate) {
			pool.AddCertWithConstraint(b.Certificate, checkChain)
		}
	}
	return pool
}
