package wire

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/sockets"
)

// magic begins a preamble. Apache's HA port takes any 8 bytes for an acknowledged offset, and would
// stop waiting for its slaves after a large one. As an offset, a preamble is negative.
const magic = "\xd3SLUICE"

// Security says how connections are protected. The zero value permits plain text on loopback only.
type Security struct {
	config   *tls.Config
	failures *throttle.Table
}

// NewSecurity returns mutual TLS 1.3 with keys derived from shared secrets. It presents the key of the
// first secret and accepts that of any. No certificate expires, because edge hosts may have a wrong date.
func NewSecurity(secrets [][]byte) (Security, error) {
	if len(secrets) == 0 {
		return Security{}, nil
	}
	var keys []ed25519.PrivateKey
	for _, secret := range secrets {
		seed, err := hkdf.Key(sha256.New, secret, nil, "sluice peer key 1", ed25519.SeedSize)
		if err != nil {
			return Security{}, err
		}
		keys = append(keys, ed25519.NewKeyFromSeed(seed))
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, keys[0].Public(), keys[0])
	if err != nil {
		return Security{}, err
	}
	return Security{failures: new(throttle.Table), config: &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: keys[0]}},
		// The key is pinned instead of verifying a chain. The handshake proves that the peer has its private half.
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			presented, _ := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
			if !slices.ContainsFunc(keys, func(key ed25519.PrivateKey) bool { return presented.Equal(key.Public()) }) {
				return errOtherSecret
			}
			return nil
		},
	}}, nil
}

func (s Security) preamble() []byte {
	if s.config == nil {
		return []byte(magic + "\x00")
	}
	return []byte(magic + "\x01")
}

// Client runs the dialer's side of the handshake. The caller bounds it by closing raw.
func (s Security) Client(raw net.Conn) (*Conn, error) { return framed(s.dial(raw, tls.Client)) }

// Server runs the listener's side of the handshake. The caller bounds it by closing raw.
func (s Security) Server(raw net.Conn) (*Conn, error) { return framed(s.ServerStream(raw)) }

func framed(stream net.Conn, err error) (*Conn, error) {
	if err != nil {
		return nil, err
	}
	return newConn(stream), nil
}

// ClientStream is Client for a connection to a controller, which has no frames and carries no messages. It offers
// no post-quantum key exchange, whose large hello would enlarge the controller's buffers permanently.
func (s Security) ClientStream(raw net.Conn) (net.Conn, error) {
	return s.dial(raw, func(raw net.Conn, config *tls.Config) *tls.Conn {
		config = config.Clone()
		config.CurvePreferences = []tls.CurveID{tls.X25519}
		return tls.Client(raw, config)
	})
}

func (s Security) dial(raw net.Conn, wrap func(net.Conn, *tls.Config) *tls.Conn) (net.Conn, error) {
	theirs := make([]byte, len(magic)+1)
	if _, err := raw.Write(s.preamble()); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(raw, theirs); err != nil {
		return nil, fmt.Errorf("no response from a Sluice replication or controller peer port: %w", err)
	}
	return s.secure(raw, theirs, wrap)
}

// ServerStream is Server for a protocol without frames.
func (s Security) ServerStream(raw net.Conn) (net.Conn, error) {
	theirs := make([]byte, len(magic)+1)
	if _, err := io.ReadFull(raw, theirs); err != nil {
		return nil, err
	}
	if bytes.HasPrefix(theirs, []byte(magic)) {
		if _, err := raw.Write(s.preamble()); err != nil {
			return nil, err
		}
	}
	stream, err := s.secure(raw, theirs, s.throttledServer)
	if errors.Is(err, errOtherSecret) {
		linger(raw)
	}
	return stream, err
}

// throttledServer is tls.Server for a listener that slows down an address whose secrets keep failing.
func (s Security) throttledServer(raw net.Conn, config *tls.Config) *tls.Conn {
	tries := throttle.NewClient(context.Background(), sockets.AddrPort(raw.RemoteAddr()).Addr())
	throttled := config.Clone()
	throttled.VerifyConnection = func(state tls.ConnectionState) (err error) {
		busy := s.failures.Check(tries, "", func() bool {
			err = config.VerifyConnection(state)
			return err == nil
		})
		if busy != nil {
			return busy
		}
		return err
	}
	return tls.Server(raw, throttled)
}

var errOtherSecret = errors.New("the peer has another secret")

// linger waits briefly until a rejected dialer closes. In TLS 1.3 it already sends data, and a close with
// unread data resets the connection, which can discard the alert that tells it the cause.
func linger(raw net.Conn) {
	if raw.SetReadDeadline(time.Now().Add(time.Second)) == nil {
		_, _ = io.Copy(io.Discard, raw) // any end will do
	}
}

func (s Security) secure(raw net.Conn, theirs []byte, wrap func(net.Conn, *tls.Config) *tls.Conn) (net.Conn, error) {
	switch {
	case !bytes.HasPrefix(theirs, []byte(magic)):
		return nil, errors.New("the peer does not speak Sluice's peer protocol; check the port, or to follow an Apache master, set replication.protocol to rocketmq")
	case !bytes.Equal(theirs, s.preamble()):
		return nil, errors.New("only one of the two sides has access.peer_secret_file")
	case s.config == nil && !sockets.AddrPort(raw.RemoteAddr()).Addr().Unmap().IsLoopback():
		return nil, errors.New("a peer off loopback needs access.peer_secret_file")
	case s.config == nil:
		return raw, nil
	}
	secured := wrap(raw, s.config)
	switch err := secured.Handshake(); {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return nil, fmt.Errorf("the peer closed the connection during the TLS handshake: %w", err)
	case err != nil:
		return nil, fmt.Errorf("cannot authenticate the peer; check access.peer_secret_file: %w", err)
	}
	clear(secured.ConnectionState().PeerCertificates) // frees 2 KB that only the handshake needs
	return securedConn{secured}, nil
}

// A securedConn closes without TLS's closing message, which could block.
type securedConn struct{ *tls.Conn }

func (c securedConn) Close() error { return c.NetConn().Close() }
