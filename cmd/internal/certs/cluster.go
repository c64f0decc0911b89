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
	"sync"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
)

// ClusterTLS says how a node, or a command on its host, secures connections within the node's cluster. It assumes that
// the other hosts are configured alike.
type ClusterTLS struct {
	ByPort map[string]PeerTLS `json:"by_port"` // of name servers, controllers and sidecars
	Other  PeerTLS            `json:"other"`   // of brokers, whose addresses come from routes
}

// PeerTLS has the keys of a kind of listener. A connection has TLS if the listener accepts nothing else, or if there is
// an authority and the connection leaves loopback. It presents the listener's own certificate, if there is one.
type PeerTLS struct {
	configs.TLS
	Authority string `json:"authority,omitempty"` // the path of gateway.authority, if the listener uses it
}

func (p PeerTLS) isUsed() bool { return p.RejectsPlainText() || p.Authority != "" }

// WithAbsolutePaths returns a copy of t that does not depend on the working directory.
func (t ClusterTLS) WithAbsolutePaths() ClusterTLS {
	absolute := func(section PeerTLS) PeerTLS {
		for _, path := range []*string{&section.Cert, &section.Key, &section.ClientCA, &section.Authority} {
			if abs, err := filepath.Abs(*path); err == nil && *path != "" {
				*path = abs
			}
		}
		return section
	}
	result := ClusterTLS{ByPort: map[string]PeerTLS{}, Other: absolute(t.Other)}
	for port, section := range t.ByPort {
		result.ByPort[port] = absolute(section)
	}
	return result
}

// Network returns a network that dials through below, and adds TLS where PeerTLS says so. It reads files when it first
// needs them. If no connection would have TLS, it returns below, which may be nil.
func (t ClusterTLS) Network(below sockets.Network) sockets.Network {
	log := slog.New(slog.DiscardHandler)
	authority := sync.OnceValues(func() (*AuthorityFile, error) { return OpenAuthorityFile(t.Other.Authority, nil, log) })
	return NewCache(log, func() {}).network(t, authority, below)
}

// ClusterNetwork is like ClusterTLS.Network, but uses the certificates of the cache and of an authority, which may be nil.
// It therefore follows their renewal.
func (cache *Cache) ClusterNetwork(t ClusterTLS, authority *AuthorityFile, below sockets.Network) sockets.Network {
	return cache.network(t, func() (*AuthorityFile, error) { return authority, nil }, below)
}

func (cache *Cache) network(t ClusterTLS, authority func() (*AuthorityFile, error), below sockets.Network) sockets.Network {
	if !t.Other.isUsed() && !slices.ContainsFunc(slices.Collect(maps.Values(t.ByPort)), PeerTLS.isUsed) {
		return below
	}
	return clusterNetwork{sockets.OrSystem(below), t, cache, authority}
}

type clusterNetwork struct {
	sockets.Network
	tls       ClusterTLS
	cache     *Cache
	authority func() (*AuthorityFile, error)
}

func (n clusterNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	socket, err := n.Network.Dial(ctx, address)
	if _, unix := sockets.UnixPath(address); err != nil || unix {
		return socket, err
	}
	host, port, _ := net.SplitHostPort(address) // valid, because the dial has succeeded
	section, ok := n.tls.ByPort[port]
	if !ok {
		section = n.tls.Other
	}
	var config *tls.Config
	cause := "this node requires TLS within its cluster"
	onLoopback := sockets.AddrPort(socket.RemoteAddr()).Addr().IsLoopback()
	switch {
	case section.Authority != "" && !onLoopback:
		config, err = n.authorityConfig(section.TLS, host)
		cause = "every host of this core needs the same gateway.authority for TLS"
	case section.RejectsPlainText():
		config, err = n.ownConfig(section.TLS, host)
	default:
		return socket, nil
	}
	if err != nil {
		_ = socket.Close()
		return nil, err
	}
	conn := tls.Client(socket, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("%s, but the handshake with %s failed: %w", cause, address, err)
	}
	return abruptConn{conn}, nil
}

// ownConfig returns the configuration for a connection to a server that has a certificate like that of section.
func (n clusterNetwork) ownConfig(section configs.TLS, host string) (*tls.Config, error) {
	l, err := n.cache.loadListenerFiles(section)
	return &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: host,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return l.own.current().pair, nil },
		InsecureSkipVerify:   true, // VerifyConnection verifies the server
		VerifyConnection:     func(state tls.ConnectionState) error { return l.verifyServer(state.PeerCertificates, host) },
	}, err
}

// authorityConfig is ownConfig for a server that has the authority. If section has a certificate, either kind will do.
func (n clusterNetwork) authorityConfig(section configs.TLS, host string) (*tls.Config, error) {
	authority, err := n.authority()
	if err != nil {
		return nil, err
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host, InsecureSkipVerify: true} // VerifyConnection verifies the server
	if section.Cert != "" {
		config, err = n.ownConfig(section, host)
	}
	verifyOwn := config.VerifyConnection
	config.NextProtos = []string{coreProtocol}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		err := verifyMember(state.PeerCertificates, authority.roots.Load())
		if err != nil && verifyOwn != nil {
			return verifyOwn(state)
		}
		return err
	}
	return config, err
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
