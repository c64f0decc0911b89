package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

const (
	nameServerAddr = "127.0.0.1:9876"
	brokerAddr     = "127.0.0.1:10911"
	gatewayURL     = "wss://core.example.com"
	edgeIP         = "203.0.113.7"
)

var discard = slog.New(slog.DiscardHandler)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

// start runs a part until stop is called or the test ends.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// A site has a mock name server, a mock broker and a gateway on one host.
type site struct {
	t              *testing.T
	network        *memnet.Network
	gateway        *Server
	serverTLS      *tls.Config
	roots          *tls.Config
	registered     atomic.Pointer[map[int64]string]
	lists          atomic.Int64 // requests for the list of brokers
	edgeBytes      atomic.Int64 // in both directions
	stopNameServer func()
	stopBroker     func()
}

func newSite(t *testing.T) *site {
	s := &site{t: t, network: memnet.New()}
	pair, err := tls.LoadX509KeyPair(fixture.NamedCertificate(t, "core.example.com"))
	must(t, err)
	s.serverTLS, s.roots = &tls.Config{Certificates: []tls.Certificate{pair}}, &tls.Config{RootCAs: x509.NewCertPool()}
	s.roots.RootCAs.AddCert(pair.Leaf)
	s.register(brokerAddr)
	s.stopNameServer = s.serve(nameServerAddr, remoting.Table{protocol.GetBrokerClusterInfo: {Handler: s.listBrokers}})
	s.stopBroker = s.serve(brokerAddr, remoting.Table{
		protocol.SendMessageV2: {Handler: echo}, protocol.LandMessages: {Handler: echo}, protocol.UpdateBrokerConfig: {Handler: echo},
	})
	s.gateway = s.startGateway("127.0.0.1:443", s.serverTLS)
	return s
}

func (s *site) register(addresses ...string) {
	byID := map[int64]string{}
	for id, address := range addresses {
		byID[int64(id)] = address
	}
	s.registered.Store(&byID)
}

func (s *site) listBrokers(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	s.lists.Add(1)
	body, err := protocol.Marshal(protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{"a": {BrokerAddrs: *s.registered.Load()}}})
	return protocol.NewResponse(protocol.Success, "", nil, body), err
}

// echo responds with the request's fields and body, and its sender's address as the remark.
func echo(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	return &protocol.Command{Remark: c.RemoteAddr().Addr().String(), Fields: req.Fields, Body: req.Body}, nil
}

func (s *site) serve(address string, table remoting.Table) (stop func()) {
	control, err := access.Open(s.t.TempDir(), access.Options{})
	must(s.t, err)
	table[protocol.DeclareClient] = control.Routes()[protocol.DeclareClient]
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: address, Network: s.network, Guard: control.Guard(nil), IdleTimeout: 48 * time.Hour}, table)
	must(s.t, err)
	return start(s.t, server.Run)
}

func (s *site) startGateway(address string, config *tls.Config) *Server {
	server, err := NewServer(Options{Listen: address, TLS: config, NameServers: []string{nameServerAddr}, Network: s.network, Logger: discard})
	must(s.t, err)
	start(s.t, server.Run)
	return server
}

// edge returns the network of an edge on another host.
func (s *site) edge(list string) *Network {
	urls, err := ParseURLs(list)
	must(s.t, err)
	return NewNetwork(outside{s.network, s}, urls, s.roots)
}

// outside resolves every name to the site, and counts bytes.
type outside struct {
	sockets.Network
	site *site
}

func (o outside) Dial(ctx context.Context, address string) (net.Conn, error) {
	_, port, _ := net.SplitHostPort(address)
	conn, err := o.site.network.DialFrom(ctx, netip.MustParseAddr(edgeIP), "127.0.0.1:"+port)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, &o.site.edgeBytes}, nil
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (s *site) client(network sockets.Network) *remoting.Client {
	c := remoting.NewClient(remoting.ClientOptions{Network: network, ConnectTimeout: 10 * time.Second, IdleTimeout: 48 * time.Hour})
	start(s.t, c.Run)
	return c
}

// dial opens a tunnel and closes it.
func dial(t *testing.T, n *Network, address string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, err := n.Dial(ctx, address)
	if err == nil {
		must(t, conn.Close())
	}
	return err
}

func send(body []byte) *protocol.Command {
	return protocol.NewRequest(protocol.SendMessageV2, nil, body)
}
