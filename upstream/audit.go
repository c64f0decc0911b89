package upstream

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol"
)

const (
	// auditInterval is how often a broker without a connection is asked whether it has restarted.
	auditInterval = 30 * time.Second
	firstAudit    = time.Second
	// auditRequests is the number of cursors that are checked at once.
	auditRequests = 32
)

// auditor finds the losses of idle sources. A Sluice broker can only lose acknowledged messages across a
// restart, so the auditor checks each cursor once for each broker process.
type auditor struct {
	s    *RocketMQ
	wake chan struct{}

	mu      sync.Mutex
	brokers map[string]brokerProcess // by broker name
}

type brokerProcess struct {
	conn *brokerConn
	boot int64
}

// observe records which process of a broker has returned a cursor, and returns the value for Site.Boot.
// Brokers of the first release send no boot id. For those, a lost cursor counts as a new process.
func (a *auditor) observe(broker string, conn *brokerConn, boot int64, lost bool) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	known := a.brokers[broker]
	if boot == 0 {
		if boot = known.boot; lost {
			boot = rand.Int64()
		}
	}
	a.brokers[broker] = brokerProcess{conn, boot}
	if boot != known.boot {
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
	return boot
}

func (a *auditor) process(broker string) brokerProcess {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.brokers[broker]
}

func (a *auditor) run(ctx context.Context) error {
	timer := time.NewTimer(firstAudit)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-a.wake:
		}
		if a.s.ledger.onLoss.Load() != nil {
			a.pass(ctx)
		}
		timer.Reset(auditInterval)
	}
}

// pass checks the cursors that the current process of their broker has not confirmed. Failures are left
// to the next pass.
func (a *auditor) pass(ctx context.Context) {
	var checks errgroup.Group
	checks.SetLimit(auditRequests)
	probed := map[string]bool{}
	visit := func(st *deliveryState, site Site, unconfirmed bool, check func(context.Context, *deliveryState, *brokerConn)) {
		switch p := a.process(site.Broker); {
		case p.conn != nil && p.conn.meter.Connected():
			if site.Boot != p.boot || unconfirmed {
				checks.Go(func() error { check(ctx, st, p.conn); return nil })
			}
		case !probed[site.Broker]:
			probed[site.Broker] = true
			check(ctx, st, nil)
		}
	}
	for st := range a.s.ledger.allStates() {
		if ctx.Err() != nil || !st.mu.TryLock() {
			continue
		}
		site, previous, idle, inherited := st.Site, st.PreviousSite.Site, st.idle(), st.inherited > st.Acked
		st.mu.Unlock()
		if idle {
			visit(st, site, inherited && site.Boot == 0, a.check)
		}
		if previous.Broker != "" && previous.Cluster == a.s.cluster {
			visit(st, previous, false, a.checkPrevious)
		}
	}
	_ = checks.Wait()
}

// checkInherited checks the cursors of a dead letter's queue, if that is still due after a crash. Once the
// letter has been sent and removed, its offset would look like a message that those cursors have lost.
func (a *auditor) checkInherited(ctx context.Context, letters Source) {
	for source := (Source{Topic: letters.Topic, Queue: letters.Queue, For: letters.For}); source.Spooled(); source.Track++ {
		st := a.s.ledger.lookup(source)
		if st == nil {
			continue
		}
		st.mu.Lock()
		due := st.idle() && st.inherited > st.Acked
		st.mu.Unlock()
		if due {
			a.check(ctx, st, nil)
		}
	}
}

// idle reports whether a Sluice broker has messages of the source, and no send is about to check that.
func (s *deliveryState) idle() bool {
	return s.Site.Broker != "" && (s.Landed > 0 || s.inherited > 0) && s.inFlight == 0 && s.LostTo == 0
}

// locate returns the address of a broker in the route of a topic.
func (a *auditor) locate(ctx context.Context, broker, topic string) (addr string, routed bool, err error) {
	route, err := a.s.client.RefreshRoute(ctx, topic)
	if err != nil {
		route, err = a.s.producer.Route(ctx, topic) // an empty broker has lost the topic too
	}
	if err != nil {
		return "", false, err
	}
	addr, routed = route.Master(broker)
	return addr, routed, nil
}

// check compares one cursor with what its broker has acknowledged. A nil conn is looked up in the route.
func (a *auditor) check(ctx context.Context, st *deliveryState, conn *brokerConn) {
	n := st.note()
	broker, topic := n.Site.Broker, cmp.Or(n.Target.Topic, n.Source.Topic)
	offRoute := false
	if conn == nil {
		addr, routed, err := a.locate(ctx, broker, topic)
		if err != nil {
			return
		}
		if offRoute = !routed; offRoute {
			if n.Site.Cluster != a.s.cluster {
				return
			}
			addr = n.Site.Addr
		}
		conn = a.s.conn(addr)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.idle() || st.Site.Broker != broker {
		return
	}
	st.ticket = 0
	c, err := conn.openCursor(ctx, st, topic)
	switch {
	case err == nil && offRoute && !st.Site.owns(&c): // another broker has the address now
	case err == nil:
		continues := a.s.continues(&st.Site, broker, &c)
		lost := continues && st.checkLoss(&c)
		if continues && !lost {
			st.Landed = c.Next
			st.adopt(&c)
		}
		st.Site.Boot = a.observe(broker, conn, c.Boot, lost && n.Site.Boot == a.process(broker).boot)
	case codeOf(err) == protocol.NoPermission:
		st.Site.Boot = a.process(broker).boot // asking again would not help
	}
}
