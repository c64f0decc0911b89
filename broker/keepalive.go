package broker

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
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
	c.ExpectReads() // a ping into a dead link succeeds
	if p.lander != nil {
		_, stopping := req.Fields.Get(fleet.FieldStop)
		p.lander.edges.KeepSession(c.Context(), fleet.KeepAlive{Edge: hostID(c, string(edge)), Stopping: stopping}, edgePeer(c, req))
	}
	resp := handler.Success()
	resp.AddField(protocol.FieldKeepAlive, "1")
	if _, asked := req.Fields.Get(fleet.FieldTime); asked {
		resp.AddField(fleet.FieldTime, "1")
		resp.Body = fleet.TellTime(p.clock)
	}
	if _, asked := req.Fields.Get(lookup.FieldChanges); asked {
		changes := p.routes.Changes(ctx, req)
		changes.AddTo(resp, req)
	}
	if text, asked := req.Fields.Get(fleet.FieldPing); asked {
		seconds, err := strconv.ParseUint(string(text), 10, 16)
		if err != nil {
			return nil, protocol.Errorf(protocol.InvalidParameter, "%s must be 0 to 65535 seconds, not %.20q", fleet.FieldPing, text)
		}
		p.pinger.set(c, time.Duration(seconds)*time.Second)
		resp.AddField(fleet.FieldPing, string(text))
	}
	return resp, nil
}

// A pinger shows sidecars that this broker still runs; see fleet.FieldPing. The zero value is ready, and safe for
// concurrent use.
type pinger struct {
	mu        sync.Mutex
	schedules map[*remoting.Conn]*pingSchedule
}

type pingSchedule struct {
	timer    *time.Timer
	interval time.Duration // 0: no pings
}

// set pings a connection at an interval until it closes. An interval of 0 stops that.
func (p *pinger) set(c *remoting.Conn, interval time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.schedules[c]; s != nil {
		s.interval = interval
		s.timer.Reset(interval)
		return
	}
	if p.schedules == nil {
		p.schedules = map[*remoting.Conn]*pingSchedule{}
	}
	p.schedules[c] = &pingSchedule{time.AfterFunc(interval, func() { p.ping(c) }), interval}
	context.AfterFunc(c.Context(), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.schedules[c].timer.Stop()
		delete(p.schedules, c)
	})
}

func (p *pinger) ping(c *remoting.Conn) {
	p.mu.Lock()
	s := p.schedules[c]
	due := s != nil && s.interval > 0
	if due {
		s.timer.Reset(s.interval)
	}
	p.mu.Unlock()
	if due {
		req := protocol.NewRequest(protocol.Heartbeat, nil, nil)
		req.Coding = protocol.Binary
		_ = c.OneWay(req) // it fails if the connection has ended, or has other bytes to deliver
	}
}
