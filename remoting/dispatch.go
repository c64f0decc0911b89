package remoting

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
)

var errFlushPanic = errors.New("a stream's flush panicked")

// handleFrame decodes one frame and hands it on. An error ends the connection.
func (c *Conn) handleFrame(frame []byte) error {
	if err := c.decoder.Decode(&c.cmd, frame); err != nil {
		return &frameError{err.Error()}
	}
	if !c.cmd.IsResponse() {
		c.handleRequest(&c.cmd, len(frame))
	} else if p := c.calls.take(c.cmd.Opaque); p != nil {
		p.done(c.keep(&c.cmd), nil)
	}
	if cap(c.cmd.Fields)*fieldBytes > membudget.Allowance {
		c.cmd = protocol.Command{}
	}
	return nil
}

func (c *Conn) handleRequest(req *protocol.Command, size int) {
	rt := c.lookup(req.RequestCode())
	switch {
	case c.ep.stopping.Load(), c.ep.leaving.Load() && req.Version > goAwayVersion && !req.IsOneWay():
		c.turnAway(req)
	case rt == nil:
		c.refuse(req, protocol.RequestCodeNotSupported, fmt.Sprintf(" request type %d not supported", req.Code))
	case rt.refusal != "":
		c.refuse(req, protocol.RequestCodeNotSupported, rt.refusal)
	default:
		c.serve(rt, req, size)
	}
}

// serve takes the memory that a request needs, before a guard or a handler decodes it, and hands it on.
func (c *Conn) serve(rt *route, req *protocol.Command, size int) {
	defer c.request.release()
	switch {
	case c.hostRule != nil && !c.servesOtherHost(req):
	case !c.leaseRequest(rt, req, size):
	case c.guard != nil && !c.admitted(c.guard, req):
	case c.second != nil && !c.admitted(c.second, req):
	case rt.factory != nil:
		c.streamRequest(rt, req, size)
	case rt.inline:
		if resp := c.answer(rt, req); resp != nil {
			c.w.Buf = AppendResponse(c.w.Buf, req, resp)
		}
	default:
		c.spawn(rt, req)
	}
}

// servesOtherHost asks the rule for other hosts, and answers when it refuses.
func (c *Conn) servesOtherHost(req *protocol.Command) bool {
	encrypted := c.nc != c.raw
	err := c.hostRule.Check(encrypted)
	if err == nil {
		return true
	}
	c.ep.warn.Warn("request refused", "code", req.RequestCode(), "from", c.remote.Addr(), "reason", err.Remark)
	c.Observe(req, err)
	c.refuseWith(req, err)
	return false
}

// admitted asks a guard, and answers when it refuses. A panic is a refusal.
func (c *Conn) admitted(g Guard, req *protocol.Command) (ok bool) {
	defer func() {
		if r := recover(); r != nil {
			c.logPanic(r, "guard")
			c.refuse(req, protocol.SystemError, fmt.Sprint("panic: ", r))
			ok = false
		}
	}()
	if err := g.Admit(req); err != nil {
		c.Observe(req, err)
		c.refuseWith(req, err)
		c.denied = c.denied || err.Code == protocol.NoPermission
		return false
	}
	// A gateway signs the declaration of any client. Only that of an enrolled edge has a body.
	if req.RequestCode() != protocol.DeclareClient || len(req.Body) > 0 {
		c.login.Leave()
	}
	return true
}

// spawn handles a request on a goroutine of its own, if there is a place for it.
func (c *Conn) spawn(rt *route, req *protocol.Command) {
	if busy := c.enter(rt); busy != nil {
		c.refuseWith(req, busy)
		return
	}
	if !c.tasks.enter() {
		c.leave(rt)
		c.handling.Add(-1)
		c.turnAway(req)
		return
	}
	go c.handle(rt, c.keep(req), c.request.move())
}

// refuse answers on the reader, with no more than a code and a reason.
func (c *Conn) refuse(req *protocol.Command, code protocol.ResponseCode, remark string) {
	c.refuseWith(req, &protocol.Error{Code: code, Remark: remark})
}

// refuseWith is refuse for an error, which may have a reason.
func (c *Conn) refuseWith(req *protocol.Command, e *protocol.Error) {
	if c.onRejected != nil {
		c.onRejected(req, e.Code)
	}
	c.w.Buf = appendError(c.w.Buf, req, e)
}

// turnAway sends the client elsewhere while this side stops. Clients that do not
// know GO_AWAY retry other brokers on SERVICE_NOT_AVAILABLE.
func (c *Conn) turnAway(req *protocol.Command) {
	if req.Version > goAwayVersion {
		c.refuse(req, protocol.GoAway, remarkGoAway)
		return
	}
	c.refuse(req, protocol.ServiceNotAvailable, "service not available now, it is stopping")
}

// streamRequest gives a request to its stream. A panic costs that request, not
// the connection.
func (c *Conn) streamRequest(rt *route, req *protocol.Command, size int) {
	before := len(c.w.Buf)
	defer func() {
		if r := recover(); r != nil {
			c.logPanic(r, rt.code.String())
			c.w.Buf = c.w.Buf[:min(before, len(c.w.Buf))]
			c.refuse(req, protocol.SystemError, fmt.Sprint("panic: ", r))
		}
	}()
	s := c.streams[rt.stream]
	if s == nil {
		s = rt.factory.New(c)
		c.streams[rt.stream] = s
		c.stagers[rt.stream], _ = s.(StagingStream)
	}
	if stager := c.stagers[rt.stream]; stager != nil {
		if !c.leaseStaging(req, stager.StagingSize(req, size)) {
			return
		}
		before = len(c.w.Buf)
	}
	c.touch(rt.stream)
	s.Request(req, &c.w)
}

func (c *Conn) touch(stream int) {
	for _, t := range c.touched {
		if t == stream {
			return
		}
	}
	c.touched = append(c.touched, stream)
}

// flushBurst lets the streams append what they owe and writes all answers with
// one write.
func (c *Conn) flushBurst() error {
	if err := c.flushStreams(); err != nil {
		return err
	}
	if c.in.large != nil && c.in.r == c.in.w {
		c.in.endLarge()
		c.cmd = protocol.Command{} // it points into the frame
	}
	return c.w.Drain()
}

// flushStreams collects the responses of the burst and releases its staging memory, which must not
// wait for a slow peer.
func (c *Conn) flushStreams() error {
	for _, i := range c.touched {
		if err := c.flushStream(c.streams[i].Flush, &c.w); err != nil {
			return err
		}
	}
	c.touched = c.touched[:0]
	c.w.cover()
	c.staging.Release()
	c.staged = 0
	return nil
}

// flushStream cannot know which answers a panic swallowed, so it ends the
// connection.
func (c *Conn) flushStream(flush func(*Writer), w *Writer) (err error) {
	defer func() {
		if r := recover(); r != nil {
			c.logPanic(r, "flush")
			err = errFlushPanic
		}
	}()
	flush(w)
	return nil
}

// handle runs a handler on its own goroutine and sends the answer.
func (c *Conn) handle(rt *route, req *protocol.Command, memory requestMemory) {
	defer c.tasks.leave()
	defer c.handling.Add(-1)
	resp := c.answer(rt, req)
	c.leave(rt)
	memory.release()
	if resp != nil { // what is left of the request while a slow peer takes its time
		if err := c.Reply(&protocol.Command{Opaque: req.Opaque, Coding: req.Coding, Flag: req.Flag}, resp); err != nil {
			c.ep.log.Debug("answer lost", "remote", c.name, "code", rt.code, "reason", err)
		}
	}
}

// answer calls a handler and turns what it returns, or its panic, into a
// response; nil when there is none to send.
func (c *Conn) answer(rt *route, req *protocol.Command) (resp *protocol.Command) {
	defer func() {
		if r := recover(); r != nil {
			c.logPanic(r, rt.code.String())
			resp = &protocol.Command{Code: int32(protocol.SystemError), Remark: fmt.Sprint("panic: ", r)}
		}
	}()
	resp, err := rt.handler(c.ctx, c, req)
	if err == nil {
		return resp
	}
	var known *protocol.Error
	if !errors.As(err, &known) && c.ctx.Err() == nil {
		c.ep.warn.Warn("request failed", "remote", c.name, "code", rt.code, "err", err)
	}
	resp = errcode.Response(err, nil)
	resp.Remark = shorten(resp.Remark)
	return resp
}

// shorten bounds a remark, which may repeat a request and waits for a slow peer without a lease.
func shorten(remark string) string {
	if len(remark) <= maxRemark {
		return remark
	}
	return remark[:maxRemark] + "…"
}
