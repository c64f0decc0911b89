package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// defaultTunnels is the limit if the process's memory is unknown.
	defaultTunnels = 16384
	// connectTimeout bounds the check of a target and the connection to it. It is shorter than an edge's timeout,
	// so that the edge learns the cause.
	connectTimeout    = 3 * time.Second
	nameServerStagger = 250 * time.Millisecond
)

// Options configure a Server.
type Options struct {
	Listen string
	TLS    *tls.Config // nil: plain HTTP, for a reverse proxy that ends TLS
	// OtherHosts (may be nil) judges the clients on other hosts. The servers behind the gateway do not judge them again.
	OtherHosts *otherhosts.Rule
	// Authority, if set, lets edges join. Without TLS, other clients get a certificate of it for the Hosts.
	Authority *enroll.Authority
	Hosts     []string
	// NameServers serve the edges' route queries, and list the brokers that edges may reach. There is at least one.
	NameServers []string
	// AllNameServers are all that the node knows of. Each keeps a copy of the table of enrollments.
	AllNameServers []string
	// Cluster, if set, limits edges to the brokers of that cluster. Unlike the list of all brokers, a name server
	// gives these to other hosts without a signature.
	Cluster string
	Signer  *signature.Signer // of the gateway's own requests, never of an edge's
	Network sockets.Network   // nil: the operating system's
	// Local, if set, returns the server of this process that has an address, or nil. Tunnels reach it without a socket.
	Local func(address string) LocalServer
	// Budget, if set, limits the tunnels, and the connections that have not logged in.
	Budget *membudget.Budget
	Logger *slog.Logger
}

// A LocalServer is a name server or a broker in the gateway's process. See remoting.Server.Adopt.
type LocalServer interface {
	Adopt(ctx context.Context, conn net.Conn, loggedIn bool) error
}

// A Server accepts tunnels, and connects each to a server of its cluster.
type Server struct {
	o              Options
	listener       net.Listener
	brokers        *directory
	tables         *survey                // nil without an authority
	issuer         atomic.Pointer[issuer] // nil without an authority
	nextNameServer atomic.Uint32
	headerMemory   *semaphore.Weighted
	loginHeaders   *semaphore.Weighted // headerMemory for tunnels that have not logged in
	responses      *semaphore.Weighted // see sharedResponses
	crowded        atomic.Bool         // see crowd
	warnings       *rate.Limiter
	badTokens      throttle.Table
	lastTooOld     atomic.Pointer[lockout]
	counters

	mu       sync.Mutex
	limit    int // of tunnels; 0 once Run stops
	crowd    int
	tunnels  int // including those that are being opened
	handlers sync.WaitGroup
}

// NewServer binds the listener, which Run closes.
func NewServer(o Options) (*Server, error) {
	o.Network = sockets.OrSystem(o.Network)
	s := &Server{
		o: o, brokers: newDirectory(o), limit: cmp.Or(o.Budget.Conns(), defaultTunnels), loginHeaders: semaphore.NewWeighted(2 * maxHeader),
		headerMemory: semaphore.NewWeighted(sharedHeaders), warnings: rate.NewLimiter(rate.Every(10*time.Second), 10),
		responses: semaphore.NewWeighted(sharedResponses), crowd: crowd,
	}
	if o.Authority != nil {
		s.tables = newSurvey(o, s.brokers)
		if _, err := s.SetAuthority(o.Authority); err != nil {
			return nil, err
		}
	}
	listener, err := o.Network.Listen(o.Listen)
	if err != nil {
		return nil, err
	}
	s.listener = listener
	return s, nil
}

// Addr returns the listener's address.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Run serves until ctx ends, and then closes all tunnels.
func (s *Server) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	server := httpguard.NewServer(ctx, httpguard.Options{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(ctx, w, r) }), TLS: s.tlsConfig(),
		Conns:   &httpguard.Conns{Limit: httpguard.MaxConnections, Clients: true, OnNoDescriptor: func() { s.o.Budget.Refuse(0) }},
		Hosts:   httpguard.Hosts{Allowed: []string{"*"}}, // serve rejects all browsers
		Timeout: httpguard.HeaderTimeout, Logins: s.o.Budget.Logins(), Logger: s.o.Logger,
	})
	group.Go(func() error { return s.brokers.run(ctx) })
	if s.tables != nil {
		defer s.tables.running.Wait() // after the handlers, which add peers
		group.Go(func() error { return s.tables.run(ctx) })
	}
	group.Go(func() error { return server.Serve(ctx, s.listener) })
	err := group.Wait()
	server.Close()
	s.mu.Lock()
	s.limit = 0
	s.mu.Unlock()
	s.handlers.Wait()
	return err
}

// A rejection is the failure of a handshake.
type rejection struct {
	reason reason
	cause  error
}

// rejectionOf returns the rejection for an error, which has the given reason unless it is an enroll.Refusal.
func rejectionOf(err error, otherwise reason) *rejection {
	if refusal, ok := errors.AsType[*enroll.Refusal](err); ok {
		return &rejection{refused, refusal}
	}
	return &rejection{otherwise, err}
}

// serve responds to a request. A tunnel outlasts it, so that the memory of the request is freed, and ends with ctx.
func (s *Server) serve(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	if denied := s.o.OtherHosts.Check(r.TLS != nil); denied != nil && !httpguard.VisitorOf(r).Near {
		s.reject(w, r, &rejection{refused, errors.New(denied.Remark)})
		return
	}
	err := s.enter()
	if err != nil {
		s.reject(w, r, &rejection{overloaded, err})
		return
	}
	started := false
	defer func() {
		if !started {
			s.leave()
		}
	}()
	if r.Method == http.MethodPost && s.issuer.Load() != nil {
		s.serveApplication(w, r)
	} else {
		started = s.serveTunnel(ctx, w, r)
	}
}

func (s *Server) serveTunnel(ctx context.Context, w http.ResponseWriter, r *http.Request) (started bool) {
	admitted, err := s.admit(r)
	if err != nil {
		s.reject(w, r, rejectionOf(err, badRequest))
		return false
	}
	if rejected := s.checkRelease(r, admitted.id); rejected != nil {
		s.reject(w, r, rejected)
		return false
	}
	t := &tunnel{gateway: s, visitor: httpguard.VisitorOf(r)}
	t.login = t.visitor.Login
	if admitted.id != nil {
		t.login.Leave()
	}
	t.ctx, t.cancel = admitted.bound(ctx)
	stop := context.AfterFunc(r.Context(), t.cancel)
	defer func() {
		if !started {
			t.cancel()
		}
	}()
	if err := s.claimRun(t.ctx, admitted.id, r.URL.Query()); err != nil {
		s.reject(w, r, &rejection{refused, err})
		return false
	}
	var rejected *rejection
	t.server, rejected = s.connect(r, admitted.id)
	if rejected != nil {
		s.reject(w, r, rejected)
		return false
	}
	stop()
	upgrader := websocket.Upgrader{
		HandshakeTimeout: httpguard.HeaderTimeout, Subprotocols: []string{subprotocol},
		WriteBufferSize: copyBuffer + blockPrefixes, WriteBufferPool: &serverWriteBuffers,
		Error: func(w http.ResponseWriter, r *http.Request, _ int, err error) {
			s.reject(w, r, &rejection{badRequest, err})
		},
	}
	hijacked := &hijacker{ResponseWriter: w}
	ws, err := upgrader.Upgrade(hijacked, r, nil)
	if err != nil {
		if _, responded := errors.AsType[websocket.HandshakeError](err); !responded { // the connection is hijacked
			t.login.Leave()
		}
		_ = t.server.Close()
		return false
	}
	if admitted.id != nil {
		clear(r.TLS.PeerCertificates) // the connection would keep them, and TLS 1.3 has no use for them after its handshake
	}
	s.opened.Add(1)
	t.wsBuffer = hijacked.buffer
	t.start(ws)
	return true
}

var serverWriteBuffers sync.Pool

func (s *Server) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limit == 0 {
		return errors.New("the gateway is stopping")
	}
	if s.tunnels >= s.limit {
		s.o.Budget.Refuse(s.limit)
		return fmt.Errorf("the gateway has its limit of %d tunnels; see 'sluice status' at the core", s.limit)
	}
	s.tunnels++
	s.crowded.Store(s.tunnels > s.crowd)
	s.handlers.Add(1)
	return nil
}

func (s *Server) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tunnels--
	s.crowded.Store(s.tunnels > s.crowd)
	s.handlers.Done()
}

func (s *Server) reject(w http.ResponseWriter, r *http.Request, rejected *rejection) {
	if enroll.ReasonOf(rejected.cause) != enroll.RenewalDue { // that one is routine
		s.rejected[rejected.reason].Add(1)
		if rejected.reason != badRequest && s.warnings.Allow() { // a public port gets many stray requests
			s.o.Logger.Warn("tunnel rejected", "from", r.RemoteAddr, "reason", rejected.cause)
		}
	}
	w.Header().Set("Connection", "close")
	w.Header().Set(errorHeader, rejected.cause.Error())
	if enroll.IsListed(rejected.cause) {
		w.Header().Set(errcode.ReasonHeader, string(errcode.HostListed))
	}
	http.Error(w, rejected.cause.Error(), reasons[rejected.reason].status)
}

// connect returns a connection to the target of a handshake, on which the edge has been declared. id is nil
// unless the edge is enrolled.
func (s *Server) connect(r *http.Request, id *enroll.Identity) (net.Conn, *rejection) {
	target := r.URL.Query().Get(targetParameter)
	if err := checkHandshake(r, target); err != nil {
		return nil, &rejection{badRequest, err}
	}
	ctx, cancel := context.WithTimeout(r.Context(), connectTimeout)
	defer cancel()
	server, rejected := s.dial(ctx, target, id != nil)
	if rejected != nil {
		return nil, rejected
	}
	visitor := httpguard.VisitorOf(r)
	client := access.Distant(visitor.Addr, sockets.AddrPort(visitor.Conn.LocalAddr()).Addr())
	var err error
	if id != nil {
		err = s.declareEdge(ctx, server, target, id, client)
	} else {
		_, err = server.Write(access.DeclareClient(client, s.o.Signer)) // it cannot wait for long: the connection is new
	}
	if err != nil {
		_ = server.Close()
		return nil, rejectionOf(fmt.Errorf("the gateway cannot declare its client to %s: %w", target, err), unreachable)
	}
	return server, nil
}

func checkHandshake(r *http.Request, target string) error {
	switch {
	case !websocket.IsWebSocketUpgrade(r):
		return errors.New("this Sluice gateway needs a WebSocket request; a reverse proxy must use HTTP/1.1 and pass on the headers Upgrade and Connection")
	case r.Header.Get("Origin") != "":
		return errors.New("this Sluice gateway does not serve browsers")
	case !slices.Contains(websocket.Subprotocols(r), subprotocol):
		return errors.New("this Sluice gateway needs the WebSocket subprotocol " + subprotocol + "; is the upstream's kind rocketmq?")
	case target == "":
		return errors.New("the request names no target; a reverse proxy must pass on the query")
	}
	return nil
}

func (s *Server) dial(ctx context.Context, target string, loggedIn bool) (net.Conn, *rejection) {
	if target == anyNameServer {
		return s.dialNameServer(ctx, loggedIn)
	}
	_, unix := sockets.UnixPath(target)
	registered, err := s.brokers.has(ctx, target)
	switch {
	case err != nil:
		return nil, &rejection{unreachable, fmt.Errorf("the gateway cannot list its cluster's brokers: %w", err)}
	case !registered || unix:
		return nil, &rejection{unknownTarget, fmt.Errorf("%.100q is not a registered broker of the gateway's cluster", target)}
	}
	conn, err := s.reach(ctx, target, loggedIn)
	if err != nil {
		return nil, &rejection{unreachable, fmt.Errorf("the gateway cannot reach the broker %s: %w", target, err)}
	}
	return conn, nil
}

// dialNameServer begins with another name server each time. One that is frozen still accepts connections, so the race
// is for a response.
func (s *Server) dialNameServer(ctx context.Context, loggedIn bool) (net.Conn, *rejection) {
	all := s.o.NameServers
	start := int(s.nextNameServer.Add(1) % uint32(len(all)))
	conn, _, err := dialFirst(ctx, len(all), start, nameServerStagger, func(ctx context.Context, i int) (net.Conn, error) {
		if len(all) > 1 {
			s.brokers.awaitResponse(ctx, all[i])
		}
		return s.reach(ctx, all[i], loggedIn)
	})
	if err != nil {
		return nil, &rejection{unreachable, fmt.Errorf("the gateway cannot reach a name server: %w", err)}
	}
	return conn, nil
}

// reach connects to a server, through a pipe if it is in this process.
func (s *Server) reach(ctx context.Context, address string, loggedIn bool) (net.Conn, error) {
	var local LocalServer
	if s.o.Local != nil {
		local = s.o.Local(address)
	}
	if local == nil {
		return s.o.Network.Dial(ctx, address)
	}
	ours, theirs := newPipe(s.responses)
	err := local.Adopt(ctx, theirs, loggedIn)
	if err != nil {
		return nil, err
	}
	return ours, nil
}
