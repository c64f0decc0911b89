package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

// brokerConn is the connection for idempotent produce requests to one address, and what is known about
// the broker there.
type brokerConn struct {
	s      *Driver
	addr   string
	meters [1 + forward.MaxLarge]*link.Meter // as Driver.remotes
	quiet  quietState

	downlinksChanged wake.Signal // wakes keepAlive

	kept          atomic.Pointer[session]    // the last one; see keepalive.go
	unsupportedAt atomic.Pointer[time.Time]  // when the broker rejected the request code; nil if it has not
	identity      atomic.Pointer[storeOwner] // as last stated with a cursor
	silent        atomic.Bool                // the last request for a cursor got no response
	maxBody       atomic.Int32               // largest message body that it accepts, in bytes; 0 if unknown
	derives       atomic.Bool                // see protocol.FieldDerives
	apache        atomic.Bool                // the response that rejected the request code came from Java
	losses        atomic.Uint64              // found in queues that take plain sends
}

const (
	// unsupportedFor is the time after which a broker is asked again, since it may have been replaced.
	unsupportedFor = 10 * time.Minute
	// ignoredTimeouts is how many of Options.Timeout end a request that the broker ignores while it answers others.
	ignoredTimeouts = 30
	// fieldBytes and frameBytes approximate what a header field and a frame add to their content.
	fieldBytes, frameBytes = 6, 21
)

func (s *Driver) conn(addr string) *brokerConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns[addr] == nil {
		s.conns[addr] = &brokerConn{s: s, addr: addr, downlinksChanged: wake.NewSignal()}
		s.conns[addr].quiet.init()
		for apart := range s.remotes {
			s.conns[addr].meters[apart] = link.NewMeter(s.o.Timeout)
		}
	}
	return s.conns[addr]
}

// meteredNetwork gives each connection to the meter of its broker.
type meteredNetwork struct {
	*link.Link
	s     *Driver
	apart int
}

func (n meteredNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.Connect(ctx, addr, nil, n.s.conn(addr).meters[n.apart])
}

// reply is the outcome of a call.
type reply struct {
	resp *protocol.Command
	err  error
}

// A pendingCall is a request in flight.
type pendingCall struct {
	replied chan reply
	apart   int // see forward.Batch.Apart
}

// start sends a request and keeps no reference to it. The meter ends calls on a silent connection.
func (c *brokerConn) start(ctx context.Context, req *protocol.Command) pendingCall {
	return c.startOn(ctx, req, 0)
}

// startOn is start on the connection that forward.Batch.Apart names.
func (c *brokerConn) startOn(ctx context.Context, req *protocol.Command, apart int) pendingCall {
	req.Coding = protocol.Binary
	size := frameBytes + len(req.Body)
	for _, f := range req.Fields {
		size += fieldBytes + len(f.Key) + len(f.Value)
	}
	remote, meter, via := c.s.remotes[apart], c.meters[apart], (*session)(nil)
	if apart == 0 {
		via = c.borrowSession(ctx, size)
	}
	if via != nil {
		remote, meter = c.s.client.Remote(), via.meter()
	}
	began := time.Now()
	meter.Begin(size)
	compressed := apart == 0 && c.reliesOnTunnel()
	if compressed {
		meter.CountCompressed(size, c.s.CountWire)
	}
	timeout := ignoredTimeouts*c.s.o.Timeout + time.Duration(meter.Largest())*time.Millisecond
	if via != nil { // the response may wait behind a downlink's, so only the call fails
		timeout = c.s.o.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var unsent atomic.Bool
	replied := make(chan reply, 1)
	remote.CallAsync(ctx, c.addr, req, func(resp *protocol.Command, err error) {
		if err == nil {
			meter.Answered()
		} else if meter.StalledSince(began) {
			err = fmt.Errorf("%w from %s within %s", forward.ErrUnanswered, c.addr, c.s.o.Timeout)
		}
		meter.End(size)
		if apart == 0 {
			c.quiet.end(via, size, err)
		}
		unsent.Store(errors.Is(err, remoting.ErrNotSent))
		replied <- reply{resp, err}
	})
	if !compressed && !unsent.Load() {
		c.s.CountWire(size)
	}
	return pendingCall{replied, apart}
}

// reliesOnTunnel reports whether a tunnel's compression decides what small requests cost. It does not if the broker
// limits the rate, because the broker sees them decompressed.
func (c *brokerConn) reliesOnTunnel() bool {
	s := c.quiet.via.Load()
	return c.s.rate.Load() == 0 && (c.meters[0].Compresses() || s != nil && s.meter().Compresses())
}

// await returns the reply of a call.
func (c *brokerConn) await(ctx context.Context, call pendingCall) (*protocol.Command, error) {
	select {
	case r := <-call.replied:
		if r.err == nil && r.resp.ResponseCode() == protocol.GoAway {
			c.s.remotes[call.apart].CloseConn(c.addr)
		}
		return r.resp, r.err
	case <-ctx.Done():
		if call.apart > 0 { // or the rest of it would spend the link, and the next one would wait behind it
			c.s.remotes[call.apart].CloseConn(c.addr)
		}
		return nil, ctx.Err()
	}
}

// call makes a request that only a Sluice broker supports. It returns forward.ErrNoCursor only when the broker
// has shown that it is none, never because of a transient failure.
func (c *brokerConn) call(ctx context.Context, topic string, req *protocol.Command) (*protocol.Command, error) {
	if at := c.unsupportedAt.Load(); at != nil && time.Since(*at) < unsupportedFor {
		return nil, forward.ErrNoCursor
	}
	if c.silent.Load() {
		// Older Apache brokers ignore unknown codes. The response to a known one names their language.
		resp, err := c.await(ctx, c.start(ctx, protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil)))
		if err != nil {
			return nil, err
		}
		if resp.Language == protocol.LanguageJava {
			return nil, c.markUnsupported(resp)
		}
	}
	resp, err := c.await(ctx, c.start(ctx, req))
	if err == nil || errors.Is(err, forward.ErrUnanswered) {
		c.silent.Store(err != nil)
	}
	if err != nil {
		return nil, err
	}
	// Apache's broker may reject the request for lack of rights or threads before it looks at the code.
	if resp.ResponseCode() == protocol.RequestCodeNotSupported || resp.Err() != nil && resp.Language == protocol.LanguageJava {
		return nil, c.markUnsupported(resp)
	}
	if err := resp.Err(); err != nil {
		return nil, fmt.Errorf("%s to %s: %w", req.RequestCode(), c.addr, err)
	}
	return resp, nil
}

func (c *brokerConn) markUnsupported(resp *protocol.Command) error {
	c.apache.Store(resp.Language == protocol.LanguageJava)
	if now := time.Now(); c.unsupportedAt.Swap(&now) == nil {
		c.s.logger.Info("the broker does not deduplicate; using plain sends, at least once", "broker", c.addr)
	}
	return forward.ErrNoCursor
}
