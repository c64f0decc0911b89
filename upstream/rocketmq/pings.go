package rocketmq

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A broker at which a downlink waits is asked to ping the edge, which costs a third of a keep-alive. A keep-alive
// follows when a ping is missing. Brokers that do not ping get more keep-alives instead.

const (
	// Bytes on the wire, with TLS, a signature and the headers of all packets.
	pingBytes, keepAliveBytes = 155, 420
	// pingTolerance is how late a ping may be before it costs a keep-alive.
	pingTolerance = 2 * time.Second
)

// downlinkBrokers has the servers at which downlinks wait. The zero value is ready, and safe for concurrent use.
type downlinkBrokers struct {
	mu    sync.Mutex
	conns map[downlinkBroker]*brokerConn
}

type downlinkBroker struct {
	loan *SharedClient
	name string
}

// set records the server that a downlink now uses for a broker name.
func (d *downlinkBrokers) set(key downlinkBroker, c *brokerConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conns[key] == c {
		return
	}
	if d.conns == nil {
		d.conns = map[downlinkBroker]*brokerConn{}
	}
	d.notifyLocked()
	d.conns[key] = c
	c.downlinksChanged.Notify()
}

func (d *downlinkBrokers) remove(loan *SharedClient) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notifyLocked()
	maps.DeleteFunc(d.conns, func(key downlinkBroker, _ *brokerConn) bool { return key.loan == loan })
}

func (d *downlinkBrokers) notifyLocked() {
	for _, c := range d.conns {
		c.downlinksChanged.Notify()
	}
}

// interval returns how often a server should be heard if that takes the given bytes, or wake.Forever.
func (d *downlinkBrokers) interval(c *brokerConn, bytes int) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	servers := map[*brokerConn]bool{}
	for _, server := range d.conns {
		servers[server] = true
	}
	if !servers[c] {
		return wake.Forever
	}
	return c.s.link.PingInterval(bytes, len(servers))
}

// pings is what the broker of a session has been asked for. The session's keepAlive owns it.
type pings struct {
	conn        *brokerConn
	socket      link.Socket
	unsupported bool
	interval    time.Duration // 0 while the broker sends none
}

// update starts, changes or stops the pings, as the downlinks and the budget require.
func (p *pings) update(ctx context.Context) error {
	s := p.conn.s
	wanted := s.downlinks.interval(p.conn, pingBytes)
	if p.unsupported || wanted >= longKeepAlive {
		wanted = 0
	}
	if wanted == p.interval {
		return nil
	}
	ctx, cancel := p.bound(ctx)
	defer cancel()
	req := p.conn.heartbeatRequest()
	req.AddField(fleet.FieldPing, strconv.Itoa(int(wanted.Seconds())))
	resp, err := s.client.CallOK(ctx, p.conn.addr, req)
	if err != nil {
		return err
	}
	if _, supported := resp.Fields.Get(fleet.FieldPing); supported {
		p.interval = wanted
	} else {
		p.interval, p.unsupported = 0, true
	}
	return nil
}

// maxSilence returns the silence after which downlinks need a keep-alive, or wake.Forever.
func (p *pings) maxSilence() time.Duration {
	if p.interval > 0 {
		return p.interval + pingTolerance
	}
	return p.conn.s.downlinks.interval(p.conn, keepAliveBytes)
}

// bound returns the context for a keep-alive. With pings, silence ends it much sooner than the deadline does.
func (p *pings) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	timeout := p.conn.s.o.Timeout
	if p.interval == 0 {
		return context.WithTimeout(ctx, keepAliveTimeouts*timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, ignoredTimeouts*timeout)
	stop := p.socket.ExpectResponse(p.maxSilence(), timeout/2)
	return ctx, func() { stop(); cancel() }
}
