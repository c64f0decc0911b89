package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// maxBrokers bounds the addresses that a pool remembers.
const maxBrokers = 1024

var errStopped = errors.New("the sender has stopped")

// A pool has one connection to each broker that is in use.
type pool struct {
	link       *link.Link
	tls        *tls.Config
	timeout    time.Duration
	mechanisms []sasl.Mechanism
	clientID   func() string

	mechanism atomic.Int32              // index of the one that a broker has accepted last
	breaks    atomic.Uint64             // counts events after which a broker may have lost records
	ends      atomic.Uint64             // counts the connections that have ended
	throttled atomic.Pointer[time.Time] // end of the last throttle time
	broken    func()
	readers   sync.WaitGroup

	mu      sync.Mutex
	brokers map[string]*broker // by address
	conns   map[*conn]bool     // all open ones
	stopped bool
}

// A broker is the pool's entry for one address.
type broker struct {
	conn atomic.Pointer[conn]

	dialing longlock.Attempt // guards meter
	meter   *link.Meter
}

// start sends a request to the broker at an address.
func (p *pool) start(ctx context.Context, address string, request kmsg.Request) *call {
	c, err := p.connect(ctx, address)
	if err != nil {
		return failedCall(err)
	}
	return c.start(ctx, request)
}

// connected reports whether there is a connection to an address.
func (p *pool) connected(address string) bool {
	c := p.broker(address).conn.Load()
	return c != nil && c.usable()
}

func (p *pool) broker(address string) *broker {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.brokers[address] == nil {
		if len(p.brokers) >= maxBrokers {
			maps.DeleteFunc(p.brokers, func(_ string, b *broker) bool { return !p.conns[b.conn.Load()] })
		}
		p.brokers[address] = &broker{meter: link.NewMeter(p.timeout)}
	}
	return p.brokers[address]
}

// connect returns the connection to an address. Concurrent callers share one attempt.
func (p *pool) connect(ctx context.Context, address string) (c *conn, err error) {
	b := p.broker(address)
	err = b.dialing.Do(ctx, func() (err error) {
		if c = b.conn.Load(); c != nil && c.usable() {
			return nil
		} else if c != nil && c.retiredOnly() {
			b.meter = link.NewMeter(p.timeout) // the former one still watches c
		}
		if c != nil { // its reader may not have noticed yet
			p.ends.Add(1)
		}
		c, err = p.logIn(ctx, address, b.meter)
		b.conn.Store(c)
		return err
	})
	return c, err
}

// logIn opens a connection. A user has credentials for only some of the mechanisms that a broker offers, and the
// broker closes the connection after a rejection, so each mechanism takes its own.
func (p *pool) logIn(ctx context.Context, address string, meter *link.Meter) (c *conn, err error) {
	var rejection *loginError
	var tried []string
	for i, first := 0, int(p.mechanism.Load()); i < max(len(p.mechanisms), 1); i++ {
		var mechanism sasl.Mechanism
		index := (first + i) % max(len(p.mechanisms), 1)
		if p.mechanisms != nil {
			mechanism = p.mechanisms[index]
		}
		if rejection != nil && !slices.Contains(rejection.offered, mechanism.Name()) {
			continue
		}
		if c, err = p.open(ctx, address, meter, mechanism); err == nil {
			p.mechanism.Store(int32(index))
			p.link.Accepted(address)
			return c, nil
		}
		var rejected bool
		if rejection, rejected = errors.AsType[*loginError](err); !rejected {
			break
		}
		tried = append(tried, mechanism.Name())
		rejection.tried = tried
	}
	if rejection != nil || link.IsCertificateError(err) {
		p.link.Rejected(address, err)
	}
	return nil, err
}

func (p *pool) open(ctx context.Context, address string, meter *link.Meter, mechanism sasl.Mechanism) (*conn, error) {
	dialCtx, cancel := context.WithTimeout(ctx, p.timeout)
	socket, err := p.link.Connect(dialCtx, address, p.tls, meter)
	if cancel(); err != nil {
		return nil, fmt.Errorf("broker %s: %w", address, err)
	}
	c := &conn{address: address, socket: socket, meter: meter, throttled: &p.throttled, opened: time.Now().Add(1)}
	c.formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID(p.clientID()))
	if err = p.adopt(c); err == nil {
		err = c.handshake(ctx, mechanism)
	}
	if err != nil {
		c.close(err)
		return nil, err
	}
	p.breaks.Add(1) // a reader may not have noticed the end of the previous connection yet
	return c, nil
}

// adopt starts the reader of a connection.
func (p *pool) adopt(c *conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return errStopped
	}
	p.conns[c] = true
	p.readers.Go(func() {
		c.read()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, c)
		if p.brokers[c.address] != nil && p.brokers[c.address].conn.Load() == c {
			p.breaks.Add(1)
			p.ends.Add(1)
			p.broken()
		}
	})
	return nil
}

// closeAll closes the open connections.
func (p *pool) closeAll() {
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	for _, c := range conns {
		c.close(net.ErrClosed)
	}
}

// setStopped(true) closes all connections and waits for their readers. None is opened until setStopped(false).
func (p *pool) setStopped(stopped bool) {
	p.mu.Lock()
	p.stopped = stopped
	p.mu.Unlock()
	if stopped {
		p.closeAll()
		p.readers.Wait()
	}
}
