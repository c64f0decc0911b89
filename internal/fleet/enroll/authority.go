package enroll

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"
)

// maxAuthorities bounds the chain, which every handshake carries.
const maxAuthorities = 8

// An Authority signs tokens, and the certificates of gateways and edges. It never changes.
//
// After a rotation it also has the certificates of its predecessors, but not their keys. Each has signed the next,
// so an edge that has been offline since before still trusts the gateway.
type Authority struct {
	key   ed25519.PrivateKey
	chain []*x509.Certificate // the newest first
	// crossSigned has the applicationCA of each rotation, signed by the one before; the newest first. The root before
	// them comes last, so that a host with this file trusts one that has not got it yet.
	crossSigned [][]byte
}

// NewAuthority creates an authority without predecessors.
func NewAuthority() (*Authority, error) { return new(Authority).Rotate() }

// Rotate returns the successor of a, with a new key.
func (a *Authority) Rotate() (*Authority, error) {
	if len(a.chain) >= maxAuthorities {
		return nil, fmt.Errorf("there are %d authorities already; retire the former ones first", maxAuthorities)
	}
	key := newKey()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Sluice authority " + shortID(string(fingerprintOf(publicOf(key))))},
		NotBefore: always, NotAfter: never, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	signer := a
	if a.key == nil {
		signer = &Authority{key: key, chain: []*x509.Certificate{template}}
	}
	template.Subject.SerialNumber = strconv.FormatInt(max(time.Now().Unix(), rankOf(signer.chain[0])+1), 10)
	signed, err := signer.sign(template, publicOf(key))
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(signed[0])
	next := &Authority{key: key, chain: slices.Concat([]*x509.Certificate{cert}, a.chain)}
	if err != nil || a.key == nil {
		return next, err
	}
	cross, err := a.certifyCA(next)
	next.crossSigned = append([][]byte{cross}, a.crossSigned...)
	if err != nil || len(a.crossSigned) > 0 {
		return next, err
	}
	root, err := a.certifyCA(a)
	next.crossSigned = append(next.crossSigned, root)
	return next, err
}

// Retire returns a without its predecessors, whose edges can then neither connect nor renew.
func (a *Authority) Retire() *Authority { return &Authority{key: a.key, chain: a.chain[:1]} }

// Fingerprint identifies the current key.
func (a *Authority) Fingerprint() Fingerprint { return fingerprintOf(publicOf(a.key)) }

// Trusted returns the current key, and those of the predecessors.
func (a *Authority) Trusted() []Fingerprint { return fingerprintsOf(a.chain) }

// PEM returns the text of the authority's file: the certificates, and then the key.
func (a *Authority) PEM() (text []byte) {
	for _, cert := range a.chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	for _, der := range a.crossSigned {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: crossSignedType, Bytes: der})...)
	}
	key, _ := x509.MarshalPKCS8PrivateKey(a.key) // fails only for unknown types
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
}

// ParseAuthority reads the result of Authority.PEM.
func ParseAuthority(text []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, fmt.Errorf("not an authority of 'sluice init': %w", err)
	}
	chain, err := parseChain(pair.Certificate)
	key, ok := pair.PrivateKey.(ed25519.PrivateKey)
	if err != nil || !ok || slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return !c.IsCA || keyOf(c) == nil }) {
		return nil, errors.New("not an authority of 'sluice init': it needs CA certificates with Ed25519 keys")
	}
	return &Authority{key, chain, parseCrossSigned(text)}, nil
}

// sign returns a new certificate, followed by those of a.
func (a *Authority) sign(template *x509.Certificate, key ed25519.PublicKey) ([][]byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, a.chain[0], key, a.key)
	if err != nil {
		return nil, fmt.Errorf("cannot sign a certificate: %w", err)
	}
	chain := [][]byte{der}
	for _, cert := range a.chain {
		chain = append(chain, cert.Raw)
	}
	return chain, nil
}

// ServerConfigs returns a gateway's TLS configurations, with a new key that stays in memory: one for handshakes
// that are FromEdge, and one for other clients, which verify that they have dialed one of the hosts.
//
// The first accepts only certificates that claim to be an edge's. The gateway verifies them later, so that it can say
// what is wrong. Its session tickets are valid at every gateway with this key, so edges resume across a restart.
func (a *Authority) ServerConfigs(hosts []string) (edges, others *tls.Config, err error) {
	key := newKey()
	chain, err := a.sign(serverTemplate("Sluice gateway", hosts), publicOf(key))
	others = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: key}}}
	edges = others.Clone()
	edges.MinVersion, edges.ClientAuth = tls.VersionTLS13, tls.RequireAnyClientCert
	edges.VerifyConnection = func(s tls.ConnectionState) error {
		if !IsEdge(s.PeerCertificates) {
			return errors.New("the client's certificate is not an edge's")
		}
		return nil
	}
	edges.SetSessionTicketKeys([][32]byte{a.ticketKey()})
	return edges, others, err
}

// ticketKey derives the key that seals session tickets. It reveals no recorded traffic, because TLS 1.3 exchanges new
// keys also when it resumes. Whoever can derive it can sign any certificate too.
func (a *Authority) ticketKey() [32]byte {
	mac := hmac.New(sha256.New, a.key.Seed())
	mac.Write([]byte("Sluice session tickets"))
	return [32]byte(mac.Sum(nil))
}

func serverTemplate(name string, hosts []string) *x509.Certificate {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: always, NotAfter: never,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}
