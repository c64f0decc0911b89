package link

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// certificate returns the configuration of a server with a self-signed certificate, and a pool that trusts it.
func certificate(t *testing.T, name string) (*tls.Config, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(leaf)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}, roots
}

func TestCertificateErrorsAndResumption(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		open, roots := certificate(t, "core")
		mutual := open.Clone()
		mutual.ClientAuth = tls.RequireAnyClientCert
		w.serve("10.0.0.1:1", func(c net.Conn) { greet(tls.Server(c, open)) })
		w.serve("10.0.0.1:2", func(c net.Conn) { _, _ = io.WriteString(tls.Server(c, mutual), "hello") })
		w.serve("10.0.0.1:3", func(net.Conn) {})
		l := w.link(nil)
		visit := func(address string, config *tls.Config) (resumed bool, err error) {
			socket, err := dial(l, address)
			must(t, err)
			defer func() { _ = socket.Close() }()
			c := tls.Client(socket, config)
			err = hearGreeting(c)
			return c.ConnectionState().DidResume, err
		}
		good := Resuming(&tls.Config{ServerName: "core", RootCAs: roots})
		for _, tt := range []struct {
			address string
			config  *tls.Config
			want    bool
		}{
			{"10.0.0.1:1", &tls.Config{ServerName: "other", RootCAs: roots}, true},
			{"10.0.0.1:2", good, true},
			{"10.0.0.1:2", &tls.Config{ServerName: "core", RootCAs: roots, MaxVersion: tls.VersionTLS12}, true},
			{"10.0.0.1:3", good, false},
		} {
			if _, err := visit(tt.address, tt.config); err == nil || IsCertificateError(err) != tt.want {
				t.Errorf("%s: %v is a certificate error: %t", tt.address, err, !tt.want)
			}
		}
		for _, want := range []bool{false, true} {
			if resumed, err := visit("10.0.0.1:1", good); err != nil || resumed != want {
				t.Errorf("resumed %t, want %t: %v", resumed, want, err)
			}
		}
	})
}

// In TLS 1.3 the client's handshake ends before the server has seen its certificate.
func TestAlertIsHeardIfTheServerClosesBeforeTheLogin(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		mutual, roots := certificate(t, "core")
		mutual.ClientAuth = tls.RequireAnyClientCert
		w.serve("10.0.0.1:1", func(c net.Conn) { _ = tls.Server(c, mutual).HandshakeContext(t.Context()) })
		socket, err := dial(w.link(nil), "10.0.0.1:1")
		must(t, err)
		c := tls.Client(socket, &tls.Config{ServerName: "core", RootCAs: roots})
		must(t, c.HandshakeContext(t.Context()))
		time.Sleep(time.Second)
		if _, err = io.WriteString(c, "login"); err == nil {
			err = hearGreeting(c)
		}
		if !IsCertificateError(err) {
			t.Errorf("got %v, want a certificate error", err)
		}
	})
}
