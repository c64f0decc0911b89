package grpcapi

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect/v2"

	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/membudget"
)

// A call is one RPC in flight.
type call struct {
	*Server
	peer    *peer
	header  http.Header
	body    requestBody
	out     responseWriter
	control *http.ResponseController
	memory  membudget.Lease // for the current request message

	// These are set when the method begins.
	ctx     context.Context
	stream  connect.ServerStream
	session *session
}

type callKey struct{}

func (s *Server) newCall(w http.ResponseWriter, r *http.Request) *call {
	s.calls.Add(1)
	return &call{
		Server: s, peer: r.Context().Value(peerKey{}).(*peer), header: r.Header, body: requestBody{source: r.Body},
		out: responseWriter{ResponseWriter: w}, control: http.NewResponseController(w), memory: s.o.Budget.Lease(membudget.Input),
	}
}

func (c *call) end() {
	c.memory.Release()
	c.calls.Add(-1)
}

// method returns an RPC that runs in the client's session. An error of serve becomes the status of a last response.
func method(name string, kind connect.StreamType, serve func(*call) error) connect.Method {
	return connect.Method{
		Spec: connect.Spec{Procedure: service + name, StreamType: kind},
		Handler: func(ctx context.Context, _ connect.Spec, stream connect.ServerStream) error {
			c := ctx.Value(callKey{}).(*call)
			c.ctx, c.stream = ctx, stream
			err := c.inSession(serve)
			if _, broken := errors.AsType[*connect.Error](err); err == nil || broken {
				return err
			}
			// Every response of the protocol has its status in field 1.
			status := statusOf(err)
			if err := stream.Send(&rmqv2.HeartbeatResponse{Status: status}); err != nil || kind != connect.StreamTypeBidi {
				return err
			}
			return connect.NewError(connect.CodeInvalidArgument, status.Message) // SDKs log only this of a telemetry stream
		},
	}
}

func (c *call) inSession(serve func(*call) error) (err error) {
	if c.calls.Load() > maxCalls {
		return failf(rmqv2.Code_TOO_MANY_REQUESTS, "%d calls are in flight, as many as may be; try again in a second", maxCalls)
	}
	client, err := c.identify()
	if err != nil {
		return err
	}
	if c.session, err = c.sessions.enter(c, client); err != nil {
		return err
	}
	defer c.sessions.leave(c.session)
	return serve(c)
}

// unary returns an RPC with one request and one response.
func unary[Request any, P interface {
	*Request
	wireMessage
}, Response wireMessage](name string, serve func(*call, P) (Response, error)) connect.Method {
	return method(name, connect.StreamTypeUnary, func(c *call) error {
		request := P(new(Request))
		if err := c.read(request); err != nil {
			return err
		}
		response, err := serve(c, request)
		if err != nil {
			return err
		}
		return c.write(&c.memory, response)
	})
}
