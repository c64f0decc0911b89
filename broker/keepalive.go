package broker

import (
	"context"

	"github.com/sluicemq/sluice/internal/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// heartbeat answers 34, which is either a sidecar's keep-alive (protocol.FieldKeepAlive) or a client's registration.
func (p *parts) heartbeat(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	edge, keepAlive := req.Fields.Get(protocol.FieldKeepAlive)
	if !keepAlive {
		return p.members.heartbeat(ctx, c, req)
	}
	c.AllowIdle(protocol.KeepAliveTimeout)
	if p.lander != nil {
		p.lander.edges.KeepAlive(string(edge), edgePeer(c, req))
	}
	resp := handler.Success()
	resp.AddField(protocol.FieldKeepAlive, "1")
	return resp, nil
}
