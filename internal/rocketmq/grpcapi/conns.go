package grpcapi

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// How long a connection stays open after a request.
const (
	connLinger     = 100 * time.Millisecond
	busyConnLinger = 15 * time.Second // if the request has followed another within this time
)

// serverConns are the connections of a session. Each exists only while it is needed, because its two ends take
// about as much memory as all else of an idle client.
type serverConns struct {
	newClient func() *remoting.Client
	running   sync.WaitGroup

	mu        sync.Mutex
	byAddress map[string]*serverConn
}

type serverConn struct {
	client      *remoting.Client // nil while it is closed
	stop        context.CancelFunc
	requests    int       // in flight
	used, until time.Time // the end of the last request, and of the linger
	idle        *time.Timer
}

// call sends a request to a server, and waits for its response.
func (p *serverConns) call(ctx context.Context, address string, req *protocol.Command) (*protocol.Command, error) {
	c := p.acquire(address)
	resp, err := c.client.Call(ctx, address, req)
	p.mu.Lock()
	defer p.mu.Unlock()
	now, linger := time.Now(), connLinger
	if _, leases := req.Fields.Get(popext.Client); leases || req.RequestCode() == protocol.Heartbeat { // a broker takes the close for a crash
		linger = remoting.DefaultIdleTimeout
	} else if err != nil || now.Sub(c.used) < busyConnLinger { // a retry must not overtake a request that has timed out
		linger = busyConnLinger
	}
	c.used, c.until = now, now.Add(max(linger, c.until.Sub(now)))
	c.requests--
	if c.requests == 0 {
		c.idle.Reset(c.until.Sub(now))
	}
	return resp, err
}

func (p *serverConns) acquire(address string) *serverConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.byAddress[address]
	if c == nil {
		c = new(serverConn)
		c.idle = time.AfterFunc(connLinger, func() { p.closeIfIdle(c) })
		p.byAddress[address] = c
	}
	if c.client == nil {
		ctx, stop := context.WithCancel(context.Background())
		client := p.newClient()
		c.client, c.stop = client, stop
		p.running.Go(func() { _ = client.Run(ctx) }) // it fails only for wrong options
	}
	c.requests++
	return c
}

func (p *serverConns) closeIfIdle(c *serverConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.requests == 0 && !time.Now().Before(c.until) {
		c.stop()
		c.client = nil
	}
}

// addresses returns those of all servers that the session has called.
func (p *serverConns) addresses() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.byAddress))
}

// close closes all connections, and waits for that. No call may run or follow.
func (p *serverConns) close() {
	for _, c := range p.byAddress {
		c.idle.Stop()
		c.stop()
	}
	p.running.Wait()
}
