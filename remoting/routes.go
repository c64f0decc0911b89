package remoting

import (
	"fmt"
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol"
)

// A route is a Route made ready: with its place among the streams and its count
// of running handlers.
type route struct {
	code    protocol.RequestCode
	handler Handler
	factory *StreamFactory
	refusal string
	stream  int // index into Conn.streams
	inline  bool
	limit   int64
	running atomic.Int64
}

// routes is the read-only form of a Table.
type routes struct {
	byCode  map[protocol.RequestCode]*route
	streams int // how many different StreamFactories
}

// newRoutes makes a Table ready for an endpoint that handles so many calls at once.
func newRoutes(t Table, maxCalls int) (*routes, error) {
	r := &routes{byCode: make(map[protocol.RequestCode]*route, len(t))}
	index := make(map[*StreamFactory]int)
	for code, entry := range t {
		ways := 0
		for _, has := range [...]bool{entry.Handler != nil, entry.Stream != nil, entry.Refusal != ""} {
			if has {
				ways++
			}
		}
		if ways != 1 {
			return nil, fmt.Errorf("route of %v: needs a handler, a stream or a refusal, and only one of them", code)
		}
		rt := &route{
			code: code, handler: entry.Handler, factory: entry.Stream, refusal: entry.Refusal,
			inline: entry.Inline, limit: int64(orDefault(entry.Limit, maxCalls-maxCalls/4)),
		}
		if entry.Stream != nil {
			if _, ok := index[entry.Stream]; !ok {
				index[entry.Stream] = len(index)
			}
			rt.stream = index[entry.Stream]
		}
		r.byCode[code] = rt
	}
	r.streams = len(index)
	return r, nil
}

// lookup returns the route of a request, nil when there is none.
func (c *Conn) lookup(code protocol.RequestCode) *route {
	if c.last != nil && c.last.code == code {
		return c.last
	}
	rt := c.ep.routes.byCode[code]
	if rt != nil {
		c.last = rt
	}
	return rt
}

// enter counts one more request in flight. Over a limit it counts nothing
// and returns why.
func (c *Conn) enter(rt *route) *protocol.Error {
	ep := c.ep
	calls, running, own := ep.calls.Add(1), rt.running.Add(1), c.handling.Add(1)
	var busy *protocol.Error
	switch {
	case own > maxConnCalls:
		busy = protocol.Busy("this connection has reached its limit of %d requests in flight; read their responses first", maxConnCalls)
	case running > rt.limit:
		busy = protocol.Busy("the limit of %d requests of %v in flight is reached; try again in a second", rt.limit, rt.code)
	case calls > ep.maxCalls:
		busy = protocol.Busy("the limit of %d requests in flight is reached; try again in a second", ep.maxCalls)
	default:
		return nil
	}
	c.leave(rt)
	c.handling.Add(-1)
	return busy
}

// leave gives back the places of a request that has been handled. That of its connection
// is kept until the answer is taken: who does not read gets no more done.
func (c *Conn) leave(rt *route) {
	rt.running.Add(-1)
	c.ep.calls.Add(-1)
}
