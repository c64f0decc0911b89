package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/sockets"
)

// coreProtocol is the name in a handshake (ALPN) by which a host of the core asks for the authority's certificate.
const coreProtocol = "sluice-core"

// verifyMember checks that a server is a host of the core. Its name does not matter, because only a holder of the
// authority's key can make such a certificate.
func verifyMember(chain []*x509.Certificate, roots *x509.CertPool) error {
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: poolOf(chain[1:])})
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// HasFormerAuthority reports whether the server at a RocketMQ port shows a certificate from a predecessor of current.
// It is false for a server that shows none.
func HasFormerAuthority(ctx context.Context, network sockets.Network, address string, current *enroll.Authority) (former bool, err error) {
	all, errAll := current.ListenerRoots()
	newest, errNewest := current.Retire().ListenerRoots()
	if err := errors.Join(errAll, errNewest); err != nil {
		return false, err
	}
	socket, err := network.Dial(ctx, address)
	if err != nil {
		return false, err
	}
	defer func() { _ = socket.Close() }()
	conn := tls.Client(socket, &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{coreProtocol},
		InsecureSkipVerify: true, // nothing is sent
		VerifyConnection: func(state tls.ConnectionState) error {
			former = verifyMember(state.PeerCertificates, all) == nil && verifyMember(state.PeerCertificates, newest) != nil
			return nil
		},
	})
	_ = conn.HandshakeContext(ctx) // a server that wants a client certificate has shown its own by then
	return former, ctx.Err()
}
