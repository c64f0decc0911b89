package enroll

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// crossSignedType is the PEM type of Authority.crossSigned. Releases that do not know it skip it.
const crossSignedType = "SLUICE APPLICATION CA"

// An applicationCA signs the certificates that applications verify. It is a root of its own, with a P-256 key, because
// BoringSSL and Java before 15 reject Ed25519, and so that no edge's certificate leads to it.
type applicationCA struct {
	key      *ecdsa.PrivateKey
	template *x509.Certificate
}

// applicationCA derives the CA from the authority's key, so that all hosts of a core have the same one.
func (a *Authority) applicationCA() (ca applicationCA, err error) {
	secret, err := hkdf.Key(sha256.New, a.key.Seed(), nil, "sluice application CA", sha256.Size)
	if err != nil {
		return ca, err
	}
	id := shortID(string(a.Fingerprint()))
	ca.template = &x509.Certificate{
		Subject: pkix.Name{CommonName: "Sluice application CA " + id}, SubjectKeyId: []byte(id),
		NotBefore: always, NotAfter: never, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	ca.key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), secret)
	return ca, err
}

// certifyCA returns the certificate of subject's applicationCA, signed by that of a.
func (a *Authority) certifyCA(subject *Authority) ([]byte, error) {
	signer, errSigner := a.applicationCA()
	ca, errSubject := subject.applicationCA()
	if err := errors.Join(errSigner, errSubject); err != nil {
		return nil, fmt.Errorf("cannot derive the CA for applications: %w", err)
	}
	return x509.CreateCertificate(rand.Reader, ca.template, signer.template, ca.key.Public(), signer.key)
}

// ApplicationRoot returns, as PEM, the certificate with which applications verify the core until this key is retired.
func (a *Authority) ApplicationRoot() ([]byte, error) {
	der, err := a.certifyCA(a)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}

// ListenerCertificate returns a certificate for the name server and the broker at hosts, with a new key.
func (a *Authority) ListenerCertificate(hosts []string) (*tls.Certificate, error) {
	ca, errCA := a.applicationCA()
	key, errKey := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(errCA, errKey); err != nil {
		return nil, fmt.Errorf("cannot make a certificate for applications: %w", err)
	}
	der, err := x509.CreateCertificate(rand.Reader, serverTemplate("Sluice core", hosts), ca.template, key.Public(), ca.key)
	return &tls.Certificate{Certificate: append([][]byte{der}, a.crossSigned...), PrivateKey: key}, err
}

// ListenerRoots returns the CAs of the ListenerCertificates of a, of its predecessors and of its successors.
func (a *Authority) ListenerRoots() (*x509.CertPool, error) {
	root, err := a.certifyCA(a)
	if err != nil {
		return nil, err
	}
	cas, err := x509.ParseCertificates(slices.Concat(root, slices.Concat(a.crossSigned...)))
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool, err
}

func parseCrossSigned(text []byte) (certs [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == crossSignedType {
			certs = append(certs, block.Bytes)
		}
	}
	return certs
}
