package jetstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/sockets"
)

// A natsServer is a configured or discovered server.
type natsServer struct {
	url string // may hold a login
	// tlsName is the name to expect in the certificate of a server that was announced by IP address.
	tlsName string
}

// A lostConn says where and when a connection has ended.
type lostConn struct {
	server natsServer
	at     time.Time
}

// maxDiscovered bounds the servers that are remembered from a cluster's announcements.
const maxDiscovered = 64

// dial tries the configured servers and then the discovered ones, each group in random order. wrap
// is applied to each socket. If all fail, the error is that of the first.
func (s *Driver) dial(ctx context.Context, wrap func(net.Conn) net.Conn, extra ...nats.Option) (*nats.Conn, natsServer, error) {
	var servers []natsServer
	for u := range strings.SplitSeq(s.o.URL, ",") {
		if u = strings.TrimSpace(u); u != "" {
			servers = append(servers, natsServer{url: u})
		}
	}
	shuffle := func(list []natsServer) {
		rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	}
	shuffle(servers)
	if discovered := s.discovered.Load(); discovered != nil {
		configured := len(servers)
		for _, server := range *discovered {
			if !slices.Contains(servers, server) {
				servers = append(servers, server)
			}
		}
		shuffle(servers[configured:])
	}
	if lost := s.lost.Load(); lost != nil { // it may be silent, which takes a whole timeout to find
		isLost := func(server natsServer) bool { return server == lost.server }
		if slices.ContainsFunc(servers, isLost) {
			servers = append(slices.DeleteFunc(servers, isLost), lost.server)
		}
	}
	var first error
	for _, server := range servers {
		nc, err := s.dialServer(ctx, server, wrap, extra)
		if err == nil {
			s.rememberServers(server, nc)
			return nc, server, nil
		}
		if first = cmp.Or(first, err); ctx.Err() != nil {
			break
		}
	}
	return nil, natsServer{}, cmp.Or(first, nats.ErrNoServers)
}

func (s *Driver) dialServer(ctx context.Context, server natsServer, wrap func(net.Conn) net.Conn, extra []nats.Option) (*nats.Conn, error) {
	var dialed string // the address, once it has a connection
	var dialErr error
	stop := func() bool { return true }
	dialer := dialFunc(func(address string) (net.Conn, error) {
		conn, err := s.dialTCP(ctx, address)
		if dialErr = err; err != nil {
			return nil, err
		}
		dialed = address
		stop()
		stop = context.AfterFunc(ctx, func() { _ = conn.Close() }) // interrupts the handshake
		return wrap(conn), nil
	})
	nc, err := nats.Connect(server.url, slices.Concat(s.connectOptions(server), extra, []nats.Option{nats.SetCustomDialer(dialer)})...)
	stop()
	if dialed != "" {
		s.observeLogin(dialed, err)
	}
	if _, malformed := errors.AsType[*url.Error](err); malformed {
		return nil, fmt.Errorf("cannot parse the URL of %s", withoutUsers(server.url)) // err quotes the password
	}
	if errors.Is(err, nats.ErrNoServers) {
		return nil, cmp.Or(dialErr, err) // the library hides a refused connection
	}
	return nc, quoteServer(err)
}

type dialFunc func(address string) (net.Conn, error)

func (f dialFunc) Dial(_, address string) (net.Conn, error) { return f(address) }

func (s *Driver) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	if _, unix := sockets.UnixPath(address); unix {
		// Servers announce addresses, and must not lead a client to the sockets of its host.
		return nil, fmt.Errorf("cannot dial %s: not a TCP address", address)
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.AckTimeout)
	defer cancel()
	return s.link.Dial(ctx, address)
}

// connectOptions returns the options that all connections to a server share.
func (s *Driver) connectOptions(server natsServer) []nats.Option {
	opts := []nats.Option{
		nats.Name(s.o.Name),
		nats.NoReconnect(),
		nats.Compression(true), // only over WebSocket; each write on its own, so the login shares no context
		nats.SkipHostLookup(),  // the dialer resolves names, within its timeout
		nats.Timeout(s.o.AckTimeout),
		nats.CustomInboxPrefix(s.o.InboxPrefix),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { s.logger.Warn("nats error", "err", err) }),
	}
	if s.o.TLS != nil {
		opts = append(opts, nats.Secure(s.o.TLS))
	}
	if s.o.TLSFirst {
		opts = append(opts, nats.TLSHandshakeFirst())
	}
	if server.tlsName != "" {
		opts = append(opts, func(o *nats.Options) error {
			o.TLSConfig = cmp.Or(o.TLSConfig.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
			o.TLSConfig.ServerName = cmp.Or(o.TLSConfig.ServerName, server.tlsName)
			return nil
		})
	}
	if s.o.User != "" {
		opts = append(opts, nats.UserInfo(s.o.User, s.o.Password))
	}
	if s.o.Token != "" {
		opts = append(opts, nats.Token(s.o.Token))
	}
	if s.o.CredentialsFile != "" {
		opts = append(opts, credentialsFrom(s.o.CredentialsFile))
	}
	return opts
}

// rememberServers keeps the servers that the cluster has announced on a connection to via.
func (s *Driver) rememberServers(via natsServer, nc *nats.Conn) {
	if servers := via.peers(nc.DiscoveredServers()); len(servers) > 0 {
		servers = append(servers, via)
		s.discovered.Store(&servers)
	}
}

// peers returns announced servers with the login and the certificate name of the one that announced them.
func (s natsServer) peers(announced []string) (servers []natsServer) {
	text := s.url
	if !strings.Contains(text, "://") {
		text = "nats://" + text
	}
	own, err := url.Parse(text)
	if err != nil {
		return nil
	}
	if net.ParseIP(own.Hostname()) == nil {
		s.tlsName = own.Hostname()
	}
	for _, text := range announced[:min(len(announced), maxDiscovered)] {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		u.User = own.User
		peer := natsServer{url: u.String()}
		if net.ParseIP(u.Hostname()) != nil {
			peer.tlsName = s.tlsName
		}
		servers = append(servers, peer)
	}
	return servers
}

// withoutUsers returns a list of URLs without their logins.
func withoutUsers(urls string) string {
	list := strings.Split(urls, ",")
	for i, u := range list {
		if at := strings.LastIndexByte(u, '@'); at >= 0 {
			list[i] = u[at+1:]
		}
	}
	return strings.Join(list, ",")
}
