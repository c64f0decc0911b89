package grpcapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	"github.com/sluicemq/sluice/internal/membudget"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
)

const (
	service = "/apache.rocketmq.v2.MessagingService/"

	maxCalls     = 8192 // of all connections, in flight
	maxConnCalls = 1024 // a client queues further ones
	stopGrace    = 3 * time.Second

	// HTTP/2's flow control windows, in bytes. The second is the largest that package http allows.
	streamWindow = 64 << 10
	connWindow   = 4<<20 - 1
)

// An Engine is the broker or sidecar of this node.
type Engine interface {
	// Dial returns a remoting connection that the engine takes for one from client.
	Dial(ctx context.Context, client netip.AddrPort) (net.Conn, error)
	// Is reports whether Dial reaches the broker that has an address in routes.
	Is(address string) bool
	// Passwords returns all that a user may sign with.
	Passwords(user string) []string
}

// Options configure a Server. Only TLS, NameServers, Network and Signer may be nil.
type Options struct {
	Engine Engine
	// Sidecar says that the engine is one, and so its own name server.
	Sidecar bool
	// NameServers have the routes otherwise. Without any, the engine is the only broker, and is called Broker.
	NameServers []string
	Broker      string

	TLS        *tls.Config // nil: a self-signed certificate
	TLSOnly    bool
	MaxMessage int // bytes of one body

	Network sockets.Network   // dials other servers
	Signer  *signature.Signer // of a super user; it tells other servers the address of a client
	// Budget must not be the engine's: a call holds its memory while the engine waits for some.
	Budget *membudget.Budget
	Logger *slog.Logger
}

// A Server is one gRPC endpoint.
type Server struct {
	o        Options
	listener net.Listener
	methods  http.ServeMux
	sessions sessionTable
	stopping context.Context // set by Run; ends long polls and telemetry streams

	calls  atomic.Int64
	unread atomic.Int64 // bytes of HTTP/2 windows that calls fill while they wait for memory
}

// NewServer returns a server for a bound listener, which Run closes.
func NewServer(listener net.Listener, o Options) *Server {
	s := &Server{o: o, listener: listener}
	methods := connect.NewServer()
	methods.Register(
		unary("QueryRoute", (*call).queryRoute),
		unary("QueryAssignment", (*call).queryAssignment),
		unary("Heartbeat", (*call).heartbeat),
		unary("NotifyClientTermination", (*call).terminate),
		unary("SendMessage", (*call).send),
		unary("EndTransaction", (*call).endTransaction),
		unary("RecallMessage", (*call).recall),
		unary("AckMessage", (*call).ack),
		unary("ChangeInvisibleDuration", (*call).changeInvisibleDuration),
		unary("ForwardMessageToDeadLetterQueue", (*call).forwardToDeadLetters),
		method("ReceiveMessage", connect.StreamTypeServer, (*call).receive),
		method("Telemetry", connect.StreamTypeBidi, (*call).telemetry),
	)
	connecthttp.Mount(&s.methods, methods,
		connecthttp.WithCodecs(codec{}), connecthttp.WithCompressors(), connecthttp.WithReadMaxBytes(s.maxSend()))
	return s
}

// Run serves until ctx ends, and then gives the calls in flight a few seconds. It may be called once.
func (s *Server) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s.stopping = ctx
	server := &http.Server{
		Handler: http.HandlerFunc(s.serve), Protocols: new(http.Protocols), ConnContext: withPeer,
		IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 8 << 10,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxConnCalls, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: connWindow,
			SendPingTimeout: time.Minute, PingTimeout: 30 * time.Second, WriteByteTimeout: 30 * time.Second,
		},
		ErrorLog: slog.NewLogLogger(s.o.Logger.Handler(), slog.LevelDebug),
	}
	server.Protocols.SetUnencryptedHTTP2(true) // the acceptor has ended TLS
	conns := newAcceptor(s.listener, &s.o)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(conns) // it ends only with Shutdown
	}()
	conns.run(ctx)
	var err error
	if ctx.Err() == nil {
		err = fmt.Errorf("cannot accept connections on %v: the socket is closed", s.listener.Addr())
	}
	stop()

	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
	defer cancel()
	if server.Shutdown(grace) != nil {
		_ = server.Close() // its error is about the listener, which is closed
	}
	<-served
	s.sessions.close()
	return err
}

// serve passes gRPC calls to package connect, which would also accept the protocols that it has for browsers.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if kind := r.Header.Get("Content-Type"); kind != "application/grpc" && !strings.HasPrefix(kind, "application/grpc+") {
		http.Error(w, "this port speaks RocketMQ's gRPC protocol", http.StatusUnsupportedMediaType)
		return
	}
	c := s.newCall(w, r)
	defer c.end()
	r = r.WithContext(context.WithValue(r.Context(), callKey{}, c))
	r.Body = &c.body
	s.methods.ServeHTTP(&c.out, r)
}
