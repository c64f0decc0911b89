package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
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
	files := certs.NewCache(slog.New(slog.DiscardHandler), func() {})
	config, err := t.config(files)
	if err != nil {
		return nil, usageError{err}
	}
	return tlsNetwork{sockets.OrSystem(nil), config, files.LeftOut()}, nil
}

func (t *tlsFlags) config(files *certs.Cache) (*tls.Config, error) {
	if t.ca != "" && t.insecure {
		return nil, errors.New("--tls-insecure would ignore --tls-ca; use only one of them")
	}
	if t.cert == "" && t.key != "" {
		return nil, errors.New("--tls-key needs --tls-cert")
	}
	config, err := files.ClientConfig(configs.ClientTLS{Enabled: true, CA: t.ca, Cert: t.cert, Key: cmp.Or(t.key, t.cert)})
	if err != nil {
		return nil, err
	}
	config.ServerName = t.serverName
	config.InsecureSkipVerify = t.insecure
	return config, nil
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
	config  *tls.Config
	leftOut string // the blocks of its files that cannot be used, which may explain a failed handshake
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
		if n.leftOut != "" {
			err = fmt.Errorf("%w; %s", err, n.leftOut)
		}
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
