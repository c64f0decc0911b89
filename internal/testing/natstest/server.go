// Package natstest runs a real NATS server inside a test, on TCP or on an in-memory network.
package natstest

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/sockets"
)

// timeout guards against hangs.
const timeout = time.Minute

const settleTime = 20 * time.Millisecond

// A Server is a NATS server that stops when its test ends. It is not safe for concurrent use.
type Server struct {
	t       testing.TB
	network sockets.Network
	options *server.Options
	address string
	current *server.Server
	stop    func()
}

// Start runs a server with its store in a temporary directory. If network is nil, the server listens
// on a loopback TCP port.
func Start(t testing.TB, network sockets.Network, options *server.Options) *Server {
	t.Helper()
	o := options.Clone()
	o.Host, o.Port, o.DontListen = "127.0.0.1", server.RANDOM_PORT, network != nil
	o.StoreDir, o.NoLog, o.NoSigs = t.TempDir(), true, true
	s := &Server{t: t, network: network, options: o, address: "127.0.0.1:0", stop: func() {}}
	t.Cleanup(s.Stop)
	s.start()
	return s
}

func (s *Server) start() {
	s.t.Helper()
	current, err := server.NewServer(s.options.Clone())
	if err != nil {
		s.t.Fatalf("cannot create the NATS server: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var relays sync.WaitGroup
	s.current, s.stop = current, func() {
		cancel()
		// The server leaks the store of an atomic batch that begins during its shutdown, and the flush
		// loops of others sleep for a moment. In a bubble, these pauses last until it is idle.
		time.Sleep(settleTime)
		current.Shutdown()
		current.WaitForShutdown()
		time.Sleep(settleTime)
		relays.Wait()
	}
	current.Start()
	if !current.ReadyForConnections(timeout) {
		s.t.Fatalf("the NATS server did not start within %s", timeout)
	}
	if s.network == nil {
		s.address = current.Addr().String()
		return
	}
	listener, err := s.network.Listen(s.address)
	if err != nil {
		s.t.Fatal(err)
	}
	s.address = listener.Addr().String()
	relays.Go(func() { sockets.Serve(ctx, listener, func(client net.Conn) { relay(ctx, client, current) }) })
}

// relay copies between a client and the server, which cannot accept from a custom listener. It
// returns when either side closes or ctx ends.
func relay(ctx context.Context, client net.Conn, to *server.Server) {
	inner, err := to.InProcessConn()
	if err != nil {
		_ = client.Close()
		return
	}
	closeBoth := func() {
		_ = client.Close()
		_ = inner.Close()
	}
	defer context.AfterFunc(ctx, closeBoth)()
	var responses sync.WaitGroup
	responses.Go(func() {
		// After the client has closed, the server must still be able to read what it sent.
		_, _ = io.Copy(client, inner)
		_, _ = io.Copy(io.Discard, inner)
		closeBoth()
	})
	_, _ = io.Copy(inner, client)
	closeBoth()
	responses.Wait()
}

// Stop shuts the server down, if it is running. Dials are then refused.
func (s *Server) Stop() { s.stop() }

// Restart stops the server if it is running, and starts it with the same store and address.
func (s *Server) Restart() {
	s.t.Helper()
	if s.network == nil {
		s.t.Fatal("cannot restart on TCP, where another process may take the port; use an in-memory network")
	}
	s.Stop()
	s.start()
}

// BackUp copies the store, for which it restarts the server. The returned function restarts the
// server on that copy, so that it loses everything since; call it at most once.
func (s *Server) BackUp() (restore func()) {
	s.t.Helper()
	s.Stop()
	backup := s.t.TempDir()
	if err := os.CopyFS(backup, os.DirFS(s.options.StoreDir)); err != nil {
		s.t.Fatalf("cannot copy the NATS store: %v", err)
	}
	s.Restart()
	return func() {
		s.t.Helper()
		s.options.StoreDir = backup
		s.Restart()
	}
}

// URL returns the URL that clients connect to.
func (s *Server) URL() string { return "nats://" + s.address }

// WebSocketURL returns the URL of the WebSocket port that the options have opened.
func (s *Server) WebSocketURL() string { return s.current.WebsocketURL() }

// Network returns the network on which clients reach the server; nil is the operating system's.
func (s *Server) Network() sockets.Network { return s.network }

// Connect returns a client connection that does not reconnect. It is closed when the test ends.
func (s *Server) Connect() *nats.Conn {
	s.t.Helper()
	conn, err := nats.Connect(s.URL(), nats.SetCustomDialer(dialer{sockets.OrSystem(s.network)}), nats.NoReconnect(), nats.Timeout(timeout))
	if err != nil {
		s.t.Fatalf("cannot connect to the NATS server: %v", err)
	}
	s.t.Cleanup(conn.Close)
	return conn
}

// Disconnect closes a client connection from the server's side.
func (s *Server) Disconnect(conn *nats.Conn) error {
	id, err := conn.GetClientID()
	if err != nil {
		return err
	}
	return s.current.DisconnectClientByID(id)
}

type dialer struct{ network sockets.Network }

func (d dialer) Dial(_, address string) (net.Conn, error) {
	return d.network.Dial(context.Background(), address)
}

// StoreDir returns the directory of the server's streams.
func (s *Server) StoreDir() string { return s.options.StoreDir }
