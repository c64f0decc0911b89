package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/text/textfile"
	"github.com/sluicemq/sluice/sockets"
)

// tlsFlags say how connections to a cluster are secured. Any of them enables TLS.
type tlsFlags struct {
	enabled, insecure         bool
	ca, cert, key, serverName string
}

func addTLSFlags(cmd *cobra.Command) *tlsFlags {
	t, f := new(tlsFlags), cmd.Flags()
	f.BoolVar(&t.enabled, "tls", false, "connect with TLS; every other --tls flag implies this one")
	f.StringVar(&t.ca, "tls-ca", "", "PEM `FILE` of the trusted certificate authorities; default: the system's")
	f.StringVar(&t.cert, "tls-cert", "", "PEM `FILE` of the client certificate")
	f.StringVar(&t.key, "tls-key", "", "PEM `FILE` of the client's private key; default: the --tls-cert file")
	f.StringVar(&t.serverName, "tls-server-name", "", "host `NAME` to expect in server certificates; default: the host of each address")
	f.BoolVar(&t.insecure, "tls-insecure", false, "do not verify server certificates; for tests only")
	return t
}

func (t *tlsFlags) used() bool { return *t != tlsFlags{} }

// network returns the network to connect through: nil, which is the system's, without TLS.
func (t *tlsFlags) network() (sockets.Network, error) {
	if !t.used() {
		return nil, nil
	}
	config, err := t.config()
	if err != nil {
		return nil, usageError{err}
	}
	return tlsNetwork{sockets.OrSystem(nil), config}, nil
}

func (t *tlsFlags) config() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.serverName, InsecureSkipVerify: t.insecure}
	if t.ca != "" {
		if t.insecure {
			return nil, errors.New("--tls-insecure would ignore --tls-ca; use only one of them")
		}
		text, err := readPEM("--tls-ca", t.ca)
		if err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--tls-ca: %s contains no certificate in PEM format", t.ca)
		}
	}
	if t.cert == "" && t.key == "" {
		return config, nil
	}
	pair, err := t.keyPair()
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return config, err
}

func (t *tlsFlags) keyPair() (pair tls.Certificate, err error) {
	if t.cert == "" {
		return pair, errors.New("--tls-key needs --tls-cert")
	}
	cert, err := readPEM("--tls-cert", t.cert)
	if err != nil {
		return pair, err
	}
	keyFile := cmp.Or(t.key, t.cert)
	key, err := readPEM("--tls-key", keyFile)
	if err != nil {
		return pair, err
	}
	if strings.Contains(string(key), "ENCRYPTED") {
		return pair, fmt.Errorf("--tls-key: %s is encrypted; decrypt it with 'openssl pkey'", keyFile)
	}
	if pair, err = tls.X509KeyPair(cert, key); err != nil {
		return pair, fmt.Errorf("cannot load the certificate %s with the key %s: %w", t.cert, keyFile, err)
	}
	return pair, nil
}

// readPEM reads a PEM file in any common text encoding, without the indentation that pasting from YAML leaves.
func readPEM(flag, path string) (pem []byte, err error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("%s: cannot read a PEM file: %w", flag, err)
	}
	for line := range strings.Lines(string(text)) {
		pem = append(pem, strings.TrimSpace(line)+"\n"...)
	}
	return pem, nil
}

// explainClosed adds the likely cause to the error of a connection that the server closed without a response.
func (t *tlsFlags) explainClosed(err error) error {
	if t.used() {
		return fmt.Errorf("%w; if the server requires a client certificate, check --tls-cert and --tls-key", err)
	}
	return fmt.Errorf("%w; if the server requires TLS, add --tls or --tls-ca, or -c on its host", err)
}

// A tlsNetwork secures the TCP connections that it dials. Unix sockets stay plain.
type tlsNetwork struct {
	sockets.Network
	config *tls.Config
}

func (n tlsNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	raw, err := n.Network.Dial(ctx, address)
	if _, unix := sockets.UnixPath(address); err != nil || unix {
		return raw, err
	}
	config := n.config.Clone()
	host, _, _ := net.SplitHostPort(address) // valid, because the dial succeeded
	config.ServerName = cmp.Or(config.ServerName, host)
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, handshakeError{err}
	}
	return conn, nil
}

var errPlainPassword = errors.New("the password would reach another host in plain text; use TLS, with --tls-ca or with -c at a core, or give --" + plainPasswordFlag)

// A confidentialNetwork refuses a connection to another host unless it has TLS.
type confidentialNetwork struct{ sockets.Network }

func (n confidentialNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	_, encrypted := conn.(interface{ ConnectionState() tls.ConnectionState })
	if !encrypted && otherhosts.IsRemote(conn) {
		_ = conn.Close()
		return nil, errPlainPassword
	}
	return conn, nil
}

// A handshakeError is a failed TLS handshake. Its text names the flag that is likely to help.
type handshakeError struct{ cause error }

func (e handshakeError) Unwrap() error { return e.cause }

func (e handshakeError) Error() string {
	hint := "if the server does not use TLS, remove the --tls flags"
	if _, ok := errors.AsType[x509.HostnameError](e.cause); ok {
		hint = "give a name from the certificate with --tls-server-name"
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](e.cause); ok {
		hint = "check the server's certificate, and give its authority with --tls-ca, or use an up-to-date credentials file"
	} else if op, ok := errors.AsType[*net.OpError](e.cause); ok && op.Op == "remote error" {
		hint = "if the server requires a client certificate, check --tls-cert and --tls-key"
	}
	return fmt.Sprintf("TLS handshake failed: %v; %s", e.cause, hint)
}

func isHandshakeError(err error) bool {
	_, ok := errors.AsType[handshakeError](err)
	return ok
}
