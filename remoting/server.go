package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// DefaultMaxConns bounds the connections of a server.
const DefaultMaxConns = 8192

// ServerOptions configure a Server. Zero values mean the defaults.
type ServerOptions struct {
	Listen string // host:port; port 0 takes a free one, see Server.Addr
	// Listeners are served as well, TCP or unix; with any, Listen may be "". A Server that was
	// made closes them.
	Listeners []net.Listener
	// TLS, when set, lets clients choose TLS or plain text by their first byte;
	// TLSOnly refuses plain text, except on unix sockets and on connections that have a method Relayed.
	TLS     *tls.Config
	TLSOnly bool
	// OtherHosts (may be nil) judges the requests of clients on other hosts, with the same exceptions.
	OtherHosts *otherhosts.Rule

	Network sockets.Network // binds Listen; nil: the operating system's

	IdleTimeout      time.Duration // neither read nor written: close
	WriteTimeout     time.Duration // a peer that takes less than 1 MiB in this time is cut
	HandshakeTimeout time.Duration // of TLS
	Grace            time.Duration // for running handlers when the server stops
	// Farewell is for listeners that a successor takes over. For so long before it stops, the server
	// takes no connections, tells clients that know GO_AWAY to connect anew, and serves the others.
	Farewell time.Duration

	MaxFrame   int // bytes of one frame with its length word
	MaxCalls   int // requests handled at once by handlers with their own goroutine
	MaxWaiting int // goroutines of Conn.Go at once
	MaxConns   int
	// MaxBulk is the bytes that large frames take together; further ones wait. A frame that is
	// larger is read alone. The default is 14 MiB. It is ignored if Budget is set.
	MaxBulk int64
	// Budget is the memory that the server shares with the rest of its process. Nil gives the server
	// a budget of its own.
	Budget *membudget.Budget

	// Guard (may be nil: everything is served) makes the Guard of each connection.
	Guard func(*Conn) Guard
	// SecondGuard (may be nil) makes a Guard that is asked about what the first has admitted.
	SecondGuard func(*Conn) Guard
	// OnRejected (may be nil) is called for each request that the server or a Guard rejects, also a
	// one-way request. It must not wait; req is valid during the call only.
	OnRejected func(req *protocol.Command, code protocol.ResponseCode)
	// OnFull (may be nil) is called for each connection that is closed for lack of space. It must not wait.
	OnFull func()
	// OnClose is called once for every connection, after all its handlers, streams
	// and goroutines have ended.
	OnClose func(*Conn)
	Logger  *slog.Logger // nil: no log
}

// A Server answers requests on one or more sockets. See NewServer.
type Server struct {
	o         ServerOptions
	ep        *endpoint
	listeners []net.Listener
	adopted   chan adoption
	leaving   chan struct{} // closed when no more connections are taken

	mu      sync.Mutex
	conns   map[*Conn]struct{}
	live    gate           // connections
	readers sync.WaitGroup // of connections, also suspended ones
}

// NewServer binds the port, so that Addr is known and a port in use is noticed;
// it serves nobody before Run. Run with an ended context gives the port back.
func NewServer(o ServerOptions, t Table) (*Server, error) {
	o.HandshakeTimeout = orDefault(o.HandshakeTimeout, DefaultHandshakeTimeout)
	o.Grace = orDefault(o.Grace, DefaultGrace)
	o.MaxConns = orDefault(o.MaxConns, DefaultMaxConns)
	if o.TLSOnly && o.TLS == nil {
		return nil, errors.New("TLS is required but not configured")
	}
	ep, err := newEndpoint(t, limits{
		maxFrame: o.MaxFrame, maxCalls: o.MaxCalls, maxWaiting: o.MaxWaiting,
		idleTimeout: o.IdleTimeout, writeTimeout: o.WriteTimeout,
	}, o.OnClose, o.Logger)
	if err != nil {
		return nil, err
	}
	ep.server, ep.bursts = true, make(chan struct{}, maxBursts)
	switch {
	case o.Budget != nil:
		ep.budget = o.Budget
	case o.MaxBulk > 0:
		ep.budget = membudget.WithInput(o.MaxBulk)
	default:
		ep.budget = membudget.New(membudget.Default)
	}
	listeners := o.Listeners
	if o.Listen != "" || len(listeners) == 0 {
		l, err := sockets.OrSystem(o.Network).Listen(o.Listen)
		if err != nil {
			return nil, err
		}
		listeners = append([]net.Listener{l}, listeners...)
	}
	return &Server{o: o, ep: ep, listeners: listeners, adopted: make(chan adoption), leaving: make(chan struct{}), conns: make(map[*Conn]struct{})}, nil
}

// Addr returns the address that the server listens on: that of Listen, else of the first listener.
func (s *Server) Addr() netip.AddrPort { return sockets.AddrPort(s.listeners[0].Addr()) }

// Conns returns the number of open connections.
func (s *Server) Conns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Run serves until ctx ends, then stops: it takes no more connections, turns new
// requests away, ends the contexts of running handlers and gives them Grace to
// answer, and closes the connections. It returns when every goroutine has ended,
// nil unless the listener broke. Run may be called once.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	s.ep.ctx = serving
	g.Go(func() error {
		s.adopt(ctx)
		s.leave()
		s.ep.stopping.Store(true)
		stopServing()
		s.stop()
		return nil
	})
	for _, l := range s.listeners {
		g.Go(func() error { return s.accept(ctx, l) })
	}
	defer s.readers.Wait()
	return g.Wait()
}

// accept starts a goroutine per connection. Errors such as a full table of
// file descriptors pass; it waits a little longer each time.
func (s *Server) accept(ctx context.Context, l net.Listener) error {
	backoff := wake.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			backoff.Reset()
			// IdleTimeout finds a dead peer sooner than Go's probes, which cost a metered one 0.6 MB a day.
			if tcp, ok := nc.(*net.TCPConn); ok {
				_ = tcp.SetKeepAlive(false) // fails if the peer has gone, which the first read reports
			}
			s.start(nc, false)
			continue
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept on %v: %w", l.Addr(), err)
		}
		pause := backoff.Next()
		s.ep.warn.Warn("cannot accept a connection", "listen", l.Addr(), "err", err, "pause", pause)
		if !wake.Sleep(ctx, pause) {
			return nil
		}
	}
}

// start serves a connection, unless there are too many.
func (s *Server) start(nc net.Conn, loggedIn bool) {
	c := s.admit(nc, loggedIn)
	if c == nil {
		return
	}
	s.readers.Add(1)
	if _, resumes := nc.(resumer); resumes {
		c.resume = func() {
			if c.runAfter(c.fill()) {
				s.remove(c)
			}
		}
	}
	go func() {
		if c.run(func() error { return s.upgrade(c) }) {
			s.remove(c)
		}
	}()
}

// admit makes a connection of nc, or closes it and returns nil.
func (s *Server) admit(nc net.Conn, loggedIn bool) *Conn {
	var login *prelogin.Entry
	if !loggedIn {
		login = s.ep.budget.Logins().Enter(nc)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	full := true
	switch {
	case len(s.conns) >= s.o.MaxConns:
		s.ep.budget.Refuse(s.o.MaxConns)
	case !fdlimit.AdmitsClient(nc):
		s.ep.budget.Refuse(0)
	default:
		full = false
	}
	if full || !s.live.enter() {
		if full && s.o.OnFull != nil {
			s.o.OnFull()
		}
		if full {
			s.ep.warn.Warn("refused a connection: the limit of connections is reached",
				"remote", nc.RemoteAddr(), "max_conns", s.o.MaxConns, "descriptor_limit", fdlimit.Limit())
		}
		login.Leave()
		nc.Close()
		return nil
	}
	c := newConn(s.ep, nc)
	c.onRejected, c.login = s.o.OnRejected, login
	login.OnEvict(c.Close)
	if otherhosts.IsRemote(nc) && !exemptFromTLS(nc) {
		c.hostRule = s.o.OtherHosts
	}
	if s.o.Guard != nil {
		c.guard = s.o.Guard(c)
	}
	if s.o.SecondGuard != nil {
		c.second = s.o.SecondGuard(c)
	}
	s.conns[c] = struct{}{}
	s.ep.crowded.Store(len(s.conns) > crowd)
	return c
}

func (s *Server) remove(c *Conn) {
	c.login.Leave()
	s.mu.Lock()
	delete(s.conns, c)
	s.ep.crowded.Store(len(s.conns) > crowd)
	s.mu.Unlock()
	s.live.leave()
	s.readers.Done()
}

// upgrade waits for the first bytes and puts TLS on the connection if they ask
// for it.
func (s *Server) upgrade(c *Conn) error {
	if err := c.fill(); err != nil {
		return err
	}
	if s.o.TLS == nil {
		return nil
	}
	if c.in.buf[0] != tlsRecord {
		if s.o.TLSOnly && !exemptFromTLS(c.raw) {
			return &frameError{"plain text, but TLS is required here"}
		}
		return nil
	}
	head := slices.Clone(c.in.buf[:c.in.w])
	c.in = newFrameBuffer(c.in.max, c.in.budget)
	t := tls.Server(c.login.AwaitSlot(c.ctx, &replayConn{Conn: c.raw, head: head}), s.o.TLS)
	ctx, cancel := context.WithTimeout(c.ctx, s.o.HandshakeTimeout)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		if c.ctx.Err() != nil {
			return ErrClosed
		}
		if prelogin.IsTLSFault(err) {
			c.Observe(nil, protocol.Errorf(protocol.InvalidParameter, "%v: %v", errHandshake, err))
		}
		return fmt.Errorf("%w: %w", errHandshake, err)
	}
	c.nc, c.stream = t, t
	return nil
}

// exemptFromTLS reports whether a client is on a unix socket, or was passed on by a server that has ended its TLS.
func exemptFromTLS(nc net.Conn) bool {
	_, unix := nc.LocalAddr().(*net.UnixAddr)
	_, relayed := nc.(interface{ Relayed() })
	return unix || relayed
}

// leave closes the listeners before anybody is sent away, who would else come back here.
func (s *Server) leave() {
	for _, l := range s.listeners {
		l.Close()
	}
	s.ep.leaving.Store(true)
	time.Sleep(s.o.Farewell)
}

// stop ends the connections in steps, each for all of them at once.
func (s *Server) stop() {
	gone := s.live.shut()
	conns := s.snapshot()
	grace := time.NewTimer(s.o.Grace)
	defer grace.Stop()
	for _, c := range conns {
		select {
		case <-c.tasks.shut():
		case <-grace.C:
			grace.Reset(0) // so that the others do not wait either
		}
	}
	for _, c := range conns {
		c.stop()
	}
	grace.Reset(s.o.Grace)
	select {
	case <-gone:
	case <-grace.C:
		for _, c := range s.snapshot() {
			c.Close()
		}
	}
}

func (s *Server) snapshot() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	conns := make([]*Conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	return conns
}
