package namesrv

import (
	"context"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// watchRoute handles a route request with protocol.FieldMastersSeen. It returns nil if it holds the request.
func (h *handlers) watchRoute(c *remoting.Conn, req *protocol.Command, seen []byte) *protocol.Command {
	version, changed := h.routes.masters()
	var q protocol.GetRouteInfoRequest
	if string(seen) != strconv.FormatUint(version, 10) || req.DecodeHeader(&q) != nil || max(len(q.Topic), len(q.ZoneName)) > maxNameLen {
		return h.routeWithTerms(req)
	}
	// A held request is outside the memory budget, so it keeps only the fields that it needs.
	req = &protocol.Command{Version: req.Version, Opaque: req.Opaque, Flag: req.Flag, Coding: req.Coding}
	req.SetHeader(&q)
	unchanged := protocol.NewResponse(protocol.PollingTimeout, "", nil, nil)
	held := c.Go(func(ctx context.Context) {
		response := unchanged
		if wake.SleepOr(ctx, protocol.RouteHold, changed) {
			response = h.routeWithTerms(req)
		}
		_ = c.Reply(req, response) // the client notices a closed connection
	})
	if held {
		return nil
	}
	return unchanged
}

// routeWithTerms returns a route response with the terms of the masters that it names.
func (h *handlers) routeWithTerms(req *protocol.Command) *protocol.Command {
	var q protocol.GetRouteInfoRequest
	if err := req.DecodeHeader(&q); err != nil {
		return errcode.Response(err, nil)
	}
	for {
		info, changes := h.routes.routeTerms(q.Topic, time.Now()) // first, so that the route is not older
		response, err := h.routeResponse(&q, req.Version)
		if err != nil {
			response = errcode.Response(err, nil)
		}
		if version, _ := h.routes.masters(); version == info.Version {
			info.AddTo(response)
			if !h.live.orderMessages.Load() { // changes do not cover the order configuration
				changes.AddTo(response, req)
			}
			return response
		}
	}
}
