// Package handler has the steps that the request handlers of all roles and the client share.
package handler

import (
	"context"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

type headerPointer[H any] interface {
	*H
	protocol.Header
}

// WithHeader returns a handler that decodes the request's header for serve. If the header is invalid, it returns
// the error of DecodeHeader without calling serve.
func WithHeader[H any, P headerPointer[H]](serve func(context.Context, *remoting.Conn, *protocol.Command, P) (*protocol.Command, error)) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		h := P(new(H))
		if err := req.DecodeHeader(h); err != nil {
			return nil, err
		}
		return serve(ctx, c, req, h)
	}
}

// Success returns a successful response without a header or a body.
func Success() *protocol.Command { return protocol.NewResponse(protocol.Success, "", nil, nil) }

// Result returns err, or Success if err is nil.
func Result(err error) (*protocol.Command, error) {
	if err != nil {
		return nil, err
	}
	return Success(), nil
}
