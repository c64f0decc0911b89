package rocketmq

import (
	"context"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

// maxCoreCalls bounds the calls of the core that read, and those that change, which run at once.
const maxCoreCalls = 16

// serveCore passes a call of the core to the agent. An empty one asks whether the connection works.
func (s *Driver) serveCore(ctx context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	if s.agent == nil {
		return nil, protocol.Errorf(protocol.NoPermission, "only the core that has enrolled an edge may call it")
	}
	if len(req.Body) == 0 {
		return handler.Success(), nil
	}
	call, err := fleet.ParseCall(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	return s.agent.Serve(ctx, call).Command(), nil
}

// denial implements forward.Features.Denial, with a request whose denial the core does not list as a problem.
func (s *Driver) denial(ctx context.Context, topic string) error {
	addr := s.announcer.address()
	if s.agent == nil || addr == "" {
		return nil
	}
	_, err := s.client.CallOK(ctx, addr, protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil))
	if forward.Forbidden(err) {
		return err
	}
	return nil
}
