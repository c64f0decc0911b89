package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
)

// ClusterTLS says how a node, or a command on its host, secures connections within the node's cluster. It assumes that
// the other hosts are configured alike. A connection has TLS if the listener requires it, and presents that listener's certificate.
type ClusterTLS struct {
	ByPort map[string]configs.TLS `json:"by_port"` // of name servers, controllers and sidecars
	Other  configs.TLS            `json:"other"`   // of brokers, whose addresses come from routes
}

// WithAbsolutePaths returns a copy of t that does not depend on the working directory.
func (t ClusterTLS) WithAbsolutePaths() ClusterTLS {
	absolute := func(section configs.TLS) configs.TLS {
		for _, path := range []*string{&section.Cert, &section.Key, &section.ClientCA} {
			if abs, err := filepath.Abs(*path); err == nil && *path != "" {
				*path = abs
			}
		}
		return section
	}
	result := ClusterTLS{ByPort: map[string]configs.TLS{}, Other: absolute(t.Other)}
	for port, section := range t.ByPort {
		result.ByPort[port] = absolute(section)
	}
	return result
}

// Network returns a network that dials through below, and adds TLS for the listeners that require it.
// If no listener does, it returns below, which may be nil.
func (t ClusterTLS) Network(below sockets.Network) sockets.Network {
	return NewCache(slog.New(slog.DiscardHandler), func() {}).ClusterNetwork(t, below)
}

// ClusterNetwork is like ClusterTLS.Network, but uses the cache's certificates, and so follows their renewal.
func (cache *Cache) ClusterNetwork(t ClusterTLS, below sockets.Network) sockets.Network {
	if !t.Other.RejectsPlainText() && !slices.ContainsFunc(slices.Collect(maps.Values(t.ByPort)), configs.TLS.RejectsPlainText) {
		return below
	}
	return clusterNetwork{sockets.OrSystem(below), t, cache}
}

type clusterNetwork struct {
	sockets.Network
	tls   ClusterTLS
	cache *Cache
}

func (n clusterNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // the dial rejects an invalid address
	section, ok := n.tls.ByPort[port]
	if !ok {
		section = n.tls.Other
	}
	if _, unix := sockets.UnixPath(address); unix || !section.RejectsPlainText() {
		return n.Network.Dial(ctx, address)
	}
	files, err := n.cache.loadListenerFiles(section)
	if err != nil {
		return nil, err
	}
	socket, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(socket, files.peerConfig(host))
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("this node requires TLS within its cluster, but the handshake with %s failed: %w", address, err)
	}
	return abruptConn{conn}, nil
}

// peerConfig returns the configuration for a connection to a server of the same cluster.
func (l listenerFiles) peerConfig(host string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: host,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return l.own.current().pair, nil },
		InsecureSkipVerify:   true, // VerifyConnection verifies the server
		VerifyConnection:     func(state tls.ConnectionState) error { return l.verifyServer(state.PeerCertificates, host) },
	}
}

// verifyServer accepts the listener's own certificate, or one for host from an issuer in the listener's files or
// from the system's roots.
func (l listenerFiles) verifyServer(chain []*x509.Certificate, host string) error {
	o := x509.VerifyOptions{DNSName: host, Intermediates: poolOf(chain[1:])}
	if l.isOwn(chain[0]) || l.own.current().verify(chain, o) == nil || l.clientCA != nil && l.clientCA.current().verify(chain, o) == nil {
		return nil
	}
	if _, err := chain[0].Verify(o); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// An abruptConn closes without TLS's alert, which could wait for a peer that does not read.
type abruptConn struct{ *tls.Conn }

func (c abruptConn) Close() error { return c.NetConn().Close() }
