package grpcapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/tap"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
)

const (
	serviceName = "apache.rocketmq.v2.MessagingService"

	maxCalls     = 8192 // of all connections, in flight
	maxConnCalls = 1024 // a client queues further ones
	stopGrace    = 3 * time.Second

	// streamWindow is what a client may send of a request before the server reads it, in bytes.
	streamWindow = 64 << 10
	// readBuffer is what each connection keeps for reading, in bytes. Larger frames bypass it.
	readBuffer = 2 << 10
	// busyReadBuffer saves system calls on a connection that has many requests in flight.
	busyReadBuffer = 16 << 10
	// workers is how many goroutines are kept for calls. A new one spends much of a short call growing its stack.
	workers = 256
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

// Options configure a Server. Only TLS, OtherHosts, NameServers, Network, Signer and Failures may be nil.
type Options struct {
	Engine Engine
	// Sidecar says that the engine is one, and so its own name server.
	Sidecar bool
	// NameServers have the routes otherwise. Without any, the engine is the only broker, and is called Broker.
	NameServers []string
	Broker      string

	TLS        *tls.Config // nil: a self-signed certificate
	TLSOnly    bool
	OtherHosts *otherhosts.Rule // may be nil
	MaxMessage int              // bytes of one body

	Network sockets.Network   // dials other servers
	Signer  *signature.Signer // of a super user; it tells other servers the address of a client
	// Failures slows down failed logins. It is the engine's, so that an address has one rate for all listeners.
	Failures *throttle.Table
	// Budget must not be the engine's: a call holds its memory while the engine waits for some.
	Budget *membudget.Budget
	Logger *slog.Logger
}

// A Server is one gRPC endpoint.
type Server struct {
	o        Options
	listener net.Listener
	sessions sessionTable
	popSlots popclient.Slots
	stopping context.Context // set by Run; ends long polls and telemetry streams

	rejections  rate.Sometimes // limits their log lines
	unsupported loggedReasons

	calls  atomic.Int64
	unread atomic.Int64 // bytes that calls have buffered while they wait for memory
}

// NewServer returns a server for a bound listener, which Run closes.
func NewServer(listener net.Listener, o Options) *Server {
	return &Server{o: o, listener: listener, rejections: rate.Sometimes{First: 10, Interval: 10 * time.Second}}
}

// Run serves until ctx ends, and then gives the calls in flight a few seconds. It may be called once.
func (s *Server) Run(ctx context.Context) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s.stopping = ctx
	conns := newAcceptor(s.listener, &s.o)
	served := make(chan struct{})
	go func() {
		defer close(served)
		select {
		case <-conns.used: // a node without gRPC clients keeps no workers
			s.serve(ctx, conns)
		case <-ctx.Done():
		}
	}()
	if conns.run(ctx); ctx.Err() == nil {
		err = fmt.Errorf("cannot accept connections on %v: the socket is closed", s.listener.Addr())
	}
	stop()
	<-served
	s.sessions.close()
	return err
}

func (s *Server) serve(ctx context.Context, conns net.Listener) {
	server := grpc.NewServer(
		grpc.ForceServerCodecV2(codec{}), grpc.MaxRecvMsgSize(s.maxSend()), grpc.MaxHeaderListSize(8<<10),
		grpc.MaxConcurrentStreams(maxConnCalls), grpc.NumStreamWorkers(workers), grpc.InTapHandle(s.endTelemetryAtStop),
		grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(4<<20),
		grpc.ReadBufferSize(readBuffer), grpc.ConnectionTimeout(stopGrace), grpc.UnknownServiceHandler(s.rejectMethod),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: 2 * time.Minute, Time: time.Minute, Timeout: 30 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	)
	server.RegisterService(&grpc.ServiceDesc{ServiceName: serviceName, Streams: []grpc.StreamDesc{
		unary(s, "QueryRoute", (*call).queryRoute),
		unary(s, "QueryAssignment", (*call).queryAssignment),
		unary(s, "Heartbeat", (*call).heartbeat),
		unary(s, "NotifyClientTermination", (*call).terminate),
		unary(s, "SendMessage", (*call).send),
		unary(s, "EndTransaction", (*call).endTransaction),
		unary(s, "RecallMessage", (*call).recall),
		unary(s, "AckMessage", (*call).ack),
		unary(s, "ChangeInvisibleDuration", (*call).changeInvisibleDuration),
		unary(s, "ForwardMessageToDeadLetterQueue", (*call).forwardToDeadLetters),
		s.method("ReceiveMessage", (*call).receive),
		s.method(telemetryMethod, (*call).telemetry),
	}}, nil)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(conns) // it fails only if it has been stopped already
	}()
	<-ctx.Done()
	defer time.AfterFunc(stopGrace, server.Stop).Stop()
	server.GracefulStop()
	<-served
}

// endTelemetryAtStop gives a telemetry stream a context that interrupts its read when the server stops.
func (s *Server) endTelemetryAtStop(ctx context.Context, info *tap.Info) (context.Context, error) {
	if info.FullMethodName != "/"+serviceName+"/"+telemetryMethod {
		return ctx, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	forget := context.AfterFunc(s.stopping, cancel)
	context.AfterFunc(ctx, func() { forget() })
	return ctx, nil
}
