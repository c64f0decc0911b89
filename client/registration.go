package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// innerProducerGroup is the group under which Java clients stay reachable apart from their producers' groups.
	innerProducerGroup = "CLIENT_INNER_PRODUCER"

	// Pauses between attempts to register at a broker. A reply is lost while its requester is not registered.
	minRegisterPause = 50 * time.Millisecond
	maxRegisterPause = 2 * time.Second
)

// A producerRegistration keeps a producer reachable for check-backs and replies. A broker knows a producer by
// the connection of its heartbeat, so each new connection needs one without waiting for the periodic round.
type producerRegistration struct {
	p         *Producer
	withdrawn atomic.Bool  // the producer has left its group at the brokers; see withdraw
	requests  atomic.Int64 // that wait for a reply
	wake      wake.Signal  // a connection has closed or a registration is invalid

	start      sync.Once
	ctx        context.Context // of run
	cancel     context.CancelFunc
	firstRound chan struct{} // closed once every broker has been tried
	stopped    chan struct{}

	mu sync.Mutex
	// conns maps a broker's address to the connection that is registered there, or to nil if it must register again.
	conns map[string]*remoting.Conn
}

func newProducerRegistration(p *Producer) *producerRegistration {
	r := &producerRegistration{
		p: p, wake: wake.NewSignal(), firstRound: make(chan struct{}), stopped: make(chan struct{}),
		conns: make(map[string]*remoting.Conn),
	}
	r.ctx, r.cancel = context.WithCancel(p.c.closing)
	return r
}

// group returns the name under which the producer registers.
func (r *producerRegistration) group() string {
	if r.withdrawn.Load() {
		return innerProducerGroup
	}
	return r.p.o.Group
}

// heartbeatGroup returns the name under which heartbeats report the producers of one group. The newest
// producer decides, because they withdraw together.
func heartbeatGroup(producers []*Producer) string {
	return producers[len(producers)-1].registration.group()
}

// ensure registers the producer on the current connection to a broker, unless that has been done.
func (r *producerRegistration) ensure(ctx context.Context, addr string) error {
	return r.register(ctx, addr, false)
}

// register is ensure. With renew it sends a heartbeat in any case, so that the registration does not expire.
func (r *producerRegistration) register(ctx context.Context, addr string, renew bool) error {
	c := r.p.c
	conn, err := c.remote.Conn(ctx, c.names.locate(addr))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	r.mu.Lock()
	registered, known := r.conns[addr]
	r.mu.Unlock()
	if registered == conn && !renew {
		return nil
	}
	if known && registered == nil {
		if _, err := c.CallOK(ctx, addr, c.unregisterProducerRequest(r.group())); err != nil {
			return err
		}
	}
	body, err := protocol.Marshal(&protocol.HeartbeatData{
		ClientID:        c.id,
		ProducerDataSet: []protocol.ProducerData{{GroupName: r.group()}},
		ConsumerDataSet: []protocol.ConsumerData{},
	})
	if err != nil {
		return fmt.Errorf("cannot encode the heartbeat: %w", err)
	}
	if _, err := c.CallOK(ctx, addr, protocol.NewRequest(protocol.Heartbeat, nil, body)); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns[addr] = conn
	return nil
}

// maintain starts the goroutine that keeps the producer registered at all brokers, unless it has been started.
func (r *producerRegistration) maintain() { r.start.Do(func() { go r.run() }) }

// stop ends that goroutine.
func (r *producerRegistration) stop() {
	r.cancel()
	r.start.Do(func() { close(r.stopped) })
	<-r.stopped
}

func (r *producerRegistration) run() {
	defer close(r.stopped)
	tried := sync.OnceFunc(func() { close(r.firstRound) })
	ticker := time.NewTicker(r.p.c.o.HeartbeatInterval)
	defer ticker.Stop()
	var masters []string
	listed := false
	backoff := wake.Backoff{Min: minRegisterPause, Max: maxRegisterPause}
	for renew := true; r.ctx.Err() == nil; {
		changed := r.p.c.MasterChanged()
		if renew || !listed {
			latest, err := r.p.c.masters(r.ctx)
			if len(latest) > 0 { // a name server that has just started lists none
				masters = latest
			}
			listed = len(masters) > 0 || isRejection(err)
		}
		complete := r.registerAll(masters, renew) && listed
		tried()
		var retry <-chan time.Time
		if complete || r.requests.Load() > 0 {
			backoff.Reset()
		}
		woken, pause := r.wake, backoff.Next()
		if !complete {
			retry, woken = time.After(pause), nil
		}
		renew = false
		select {
		case <-ticker.C:
			renew = true
		case <-changed:
			listed = false
		case <-woken:
		case <-retry:
		case <-r.ctx.Done():
		}
	}
}

// registerAll registers at the given brokers and at those of the known routes. It reports whether all accepted.
func (r *producerRegistration) registerAll(masters []string, renew bool) bool {
	c := r.p.c
	err := inParallel(sortedUnion(masters, c.routes.addresses(false)), func(addr string) error {
		ctx, cancel := context.WithTimeout(r.ctx, c.o.CallTimeout)
		defer cancel()
		err := r.register(ctx, addr, renew)
		if err != nil && renew && r.ctx.Err() == nil {
			c.logger.Warn("cannot register the producer; retrying", "group", r.p.o.Group, "broker", addr, "err", err)
		}
		return err
	})
	return err == nil
}

func sortedUnion(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// masters returns the addresses of all masters that a name server knows.
func (c *Client) masters(ctx context.Context) ([]string, error) {
	resp, err := c.names.Find(ctx, calling(c, func() *protocol.Command { return protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil) }),
		func(resp *protocol.Command) (int, bool) {
			addrs, _ := mastersIn(resp)
			return len(addrs), len(addrs) > 0
		})
	if err != nil {
		return nil, err
	}
	return mastersIn(resp.Command)
}

func mastersIn(resp *protocol.Command) ([]string, error) {
	if err := responseError(resp); err != nil {
		return nil, err
	}
	var info protocol.ClusterInfo
	if err := protocol.Unmarshal(resp.Body, &info); err != nil {
		return nil, err
	}
	var addrs []string
	for _, broker := range info.BrokerAddrTable {
		if addr, ok := broker.BrokerAddrs[masterID]; ok {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// connectionClosed makes the producers that brokers must reach register again, and consumers confirm their locks.
func (c *Client) connectionClosed(*remoting.Conn) {
	c.disconnects.Add(1)
	c.servers.forgetVersions()
	for _, m := range c.members.allConsumers() {
		m.suspendLocks()
	}
	for _, p := range c.members.allProducers() {
		p.registration.wake.Notify()
	}
}

func (c *Client) unregisterProducerRequest(group string) *protocol.Command {
	return protocol.NewRequest(protocol.UnregisterClient, &protocol.UnregisterClientRequest{ClientID: c.id, ProducerGroup: group}, nil)
}

// leave unregisters a group wherever the producer may be registered. Failures are only logged, because
// brokers also notice a closed connection.
func (r *producerRegistration) leave(ctx context.Context, group string) {
	c := r.p.c
	r.mu.Lock()
	registered := slices.Collect(maps.Keys(r.conns))
	r.mu.Unlock()
	err := inParallel(sortedUnion(registered, c.routes.addresses(false)), func(addr string) error {
		ctx, cancel := briefly(ctx)
		defer cancel()
		_, err := c.CallOK(ctx, addr, c.unregisterProducerRequest(group))
		return err
	})
	if err != nil {
		c.logger.Debug("cannot unregister the producer", "group", group, "err", err)
	}
	c.invalidateRegistrations()
}

// invalidateRegistrations makes the producers unregister and register again. Apache's broker forgets a
// client's connection for replies when any of its producer groups leaves, and only relearns it when one joins.
func (c *Client) invalidateRegistrations() {
	for _, p := range c.members.allProducers() {
		r := p.registration
		r.mu.Lock()
		for addr := range r.conns {
			r.conns[addr] = nil
		}
		r.mu.Unlock()
		r.wake.Notify()
	}
}

// withdraw takes this client out of a group whose check-backs none of its producers can answer. Brokers ask
// the members in turn and drop a transaction after 15 check-backs. Sending needs no membership.
func (c *Client) withdraw(ctx context.Context, conn *remoting.Conn, group string, producers []*Producer) {
	var first *Producer
	for _, p := range producers {
		if !p.registration.withdrawn.Swap(true) {
			first = p
		}
	}
	if first != nil {
		c.logger.Warn("cannot answer a check-back without a Checker; leaving check-backs to the group's other producers", "group", group)
		first.registration.leave(ctx, group)
		return
	}
	// A heartbeat has raced with an earlier unregistration.
	if _, err := conn.Call(ctx, c.unregisterProducerRequest(group)); err == nil {
		c.invalidateRegistrations()
	}
}
