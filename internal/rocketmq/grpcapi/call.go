package grpcapi

import (
	"context"
	"runtime/debug"

	"google.golang.org/grpc"
	grpccodes "google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// A call is one RPC in flight.
type call struct {
	*Server
	ctx     context.Context
	stream  grpc.ServerStream
	conn    *clientConn
	session *session
	memory  membudget.Lease // for the current request message
}

// method returns an RPC that runs in the client's session. An error of serve becomes the status of a last response.
// All RPCs are registered as streams, which are the same on the wire, so that they read their requests themselves.
func (s *Server) method(name string, serve func(*call) error) grpc.StreamDesc {
	return grpc.StreamDesc{StreamName: name, ServerStreams: true, ClientStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
		c := &call{Server: s, ctx: stream.Context(), stream: stream, memory: s.o.Budget.Lease(membudget.Input)}
		defer c.memory.Release()
		from, _ := peer.FromContext(c.ctx)
		c.conn = from.Addr.(connAddr).conn
		c.conn.calls.Add(1)
		err := c.inSession(serve)
		if _, broken := status.FromError(err); broken || err == nil {
			return err
		}
		// Every response of the protocol has its status in field 1.
		failed := statusOf(err)
		if failed.Code == rmqv2.Code_NOT_IMPLEMENTED {
			s.logUnsupported(stream, failed.Message)
		}
		if err := stream.SendMsg(&rmqv2.HeartbeatResponse{Status: failed}); err != nil || name != telemetryMethod {
			return err
		}
		return status.Error(grpccodes.InvalidArgument, failed.Message) // SDKs log only this of a telemetry stream
	}}
}

func (c *call) inSession(serve func(*call) error) (err error) {
	defer c.calls.Add(-1)
	if c.calls.Add(1) > maxCalls {
		return failf(rmqv2.Code_TOO_MANY_REQUESTS, "%d calls are in flight, as many as may be; try again in a second", maxCalls)
	}
	if denied := c.o.OtherHosts.Check(c.conn.encrypted); denied != nil && otherhosts.IsRemote(c.conn.socket) {
		c.rejections.Do(func() { c.o.Logger.Warn("request refused", "from", c.conn.remote.Addr(), "reason", denied.Remark) }) // SDKs hide the text
		return denied
	}
	client, err := c.identify()
	if err != nil {
		return err
	}
	if c.session, err = c.sessions.enter(c, client); err != nil {
		return err
	}
	defer c.sessions.leave(c.session)
	defer func() {
		if r := recover(); r != nil {
			c.o.Logger.Error("panic", "remote", c.conn.remote, "panic", r, "stack", string(debug.Stack()))
			err = failf(rmqv2.Code_INTERNAL_SERVER_ERROR, "panic: %v", r)
		}
	}()
	return serve(c)
}

// header returns the first value of a key in the call's metadata, or "".
func (c *call) header(key string) string {
	if values := metadata.ValueFromIncomingContext(c.ctx, key); len(values) > 0 {
		return values[0]
	}
	return ""
}

// unary returns an RPC with one request and one response.
func unary[Request any, P interface {
	*Request
	wireMessage
}, Response wireMessage](s *Server, name string, serve func(*call, P) (Response, error)) grpc.StreamDesc {
	return s.method(name, func(c *call) error {
		request := P(new(Request))
		if err := c.read(request); err != nil {
			return err
		}
		if err := checkSupported(request); err != nil {
			return err
		}
		response, err := serve(c, request)
		if err != nil {
			return err
		}
		return c.stream.SendMsg(response)
	})
}
