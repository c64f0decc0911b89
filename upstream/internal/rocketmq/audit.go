package rocketmq

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// auditInterval is the usual time between passes. A pass sends nothing while all sessions last.
	auditInterval = 30 * time.Second
	firstAudit    = time.Second
	// maxAuditPause bounds the time between passes that keep failing, as for a broker that is gone.
	maxAuditPause = time.Hour
	// contactInterval keeps an older broker that gets no reports from listing the edge as quiet.
	contactInterval = 200 * time.Second
	// auditRequests is the number of cursors that are checked at once.
	auditRequests = 32
)

// auditor finds the losses of idle sources. A broker can only lose acknowledged messages across a restart, which
// ends its session. The auditor then asks a Sluice broker for one cursor, and for all if its process is new. For
// other brokers see plainloss.go.
type auditor struct {
	s     *Driver
	wake  wake.Signal // a pass is due now
	ended wake.Signal // a session has ended

	mu      sync.Mutex
	brokers map[string]brokerProcess // by broker name
}

type brokerProcess struct {
	conn   *brokerConn
	boot   int64
	epoch  uint64 // of conn, when it stated boot
	seenAt time.Time
}

// current reports whether the process is known to run still, and need not hear from the edge.
func (p *brokerProcess) current() bool {
	if p.conn == nil || !p.conn.inEpoch(p.epoch) {
		return false
	}
	s := p.conn.kept.Load()
	return s.long || s.reportedAt.Load() != nil || p.boot == 0 || time.Since(p.seenAt) < contactInterval
}

// notify starts a pass.
func (a *auditor) notify() { a.wake.Notify() }

// hasten ends a back-off, so that the next pass is within auditInterval.
func (a *auditor) hasten() { a.ended.Notify() }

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
	a.brokers[broker] = brokerProcess{conn: conn, boot: boot, epoch: conn.epoch(), seenAt: time.Now()}
	if boot != known.boot {
		a.notify()
	}
	return boot
}

func (a *auditor) process(broker string) brokerProcess {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.brokers[broker]
}

// run makes passes until ctx ends. They follow an event closely, because they skip the sources that are busy.
// While each pass has to ask again, the pause grows to a quarter of the time since the last clean one.
func (a *auditor) run(ctx context.Context) error {
	timer := time.NewTimer(firstAudit)
	defer timer.Stop()
	backoff := wake.Backoff{Min: 2 * firstAudit, Max: auditInterval}
	for pause, cleanAt := firstAudit, time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-a.ended:
			if cleanAt = time.Now(); pause > auditInterval {
				pause = auditInterval
				timer.Reset(pause)
			}
			continue
		case <-a.wake:
			backoff.Reset()
			cleanAt = time.Now()
		case <-timer.C:
		}
		if !a.s.Ledger().Repairs() || a.pass(ctx) {
			cleanAt = time.Now()
		}
		pause = max(backoff.Next(), min(time.Since(cleanAt)/4, maxAuditPause))
		timer.Reset(pause)
	}
}

// pass checks cursors and tails, and reports whether it has left nothing for the next pass.
func (a *auditor) pass(ctx context.Context) (clean bool) {
	asked := a.checkCursors(ctx)
	return a.s.checkIdleTails(ctx) && !asked
}

// checkCursors checks the cursors that the current process of their broker has not confirmed, and reports
// whether there were any.
func (a *auditor) checkCursors(ctx context.Context) (asked bool) {
	var checks errgroup.Group
	checks.SetLimit(auditRequests)
	probed := map[string]bool{}
	visit := func(st *forward.State, site forward.Site, unconfirmed bool, check func(context.Context, *forward.State, *brokerConn)) {
		switch p := a.process(site.Broker); {
		case p.current():
			if site.Boot != p.boot || unconfirmed {
				asked = true
				checks.Go(func() error { check(ctx, st, p.conn); return nil })
			}
		case !probed[site.Broker]:
			asked, probed[site.Broker] = true, true
			check(ctx, st, nil)
		}
	}
	for st := range a.s.Ledger().AllStates() {
		if ctx.Err() != nil || !st.TryLock() {
			continue
		}
		site, previous, idle, inherited := st.Site, st.PreviousSite.Site, st.Idle(), st.Unchecked()
		st.Unlock()
		if idle {
			visit(st, site, inherited && site.Boot == 0, a.check)
		}
		if previous.Broker != "" && previous.Cluster == a.s.cluster {
			visit(st, previous, false, a.checkPrevious)
		}
	}
	_ = checks.Wait()
	return asked
}

// CheckCursor implements forward.CursorChecker.
func (s *Driver) CheckCursor(ctx context.Context, st *forward.State) { s.audit.check(ctx, st, nil) }

// locate returns the address of a broker in the route of a topic.
func (a *auditor) locate(ctx context.Context, broker, topic string) (addr string, routed bool, err error) {
	route, err := a.s.freshRoute(ctx, topic)
	if err != nil {
		return "", false, err
	}
	addr, routed = route.Master(broker)
	return addr, routed, nil
}

// freshRoute asks a name server for the route of a topic, and falls back to the route that a send would take.
func (s *Driver) freshRoute(ctx context.Context, topic string) (*client.Route, error) {
	route, err := s.client.RefreshRoute(ctx, topic)
	if err != nil {
		return s.producer.Route(ctx, topic) // an empty broker has lost the topic too
	}
	return route, nil
}

// check compares one cursor with what its broker has acknowledged. A nil conn is looked up in the route.
func (a *auditor) check(ctx context.Context, st *forward.State, conn *brokerConn) {
	n := st.Snapshot()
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
		if conn = a.s.conn(addr); conn.keep(ctx) != nil {
			return
		}
	}
	st.Lock()
	defer st.Unlock()
	if !st.Idle() || st.Site.Broker != broker {
		return
	}
	st.Ticket = 0
	c, err := conn.openCursor(ctx, &st.Note, topic, st.Site.Cursor)
	switch {
	case err == nil && offRoute && !st.Site.Owns(&c): // another broker has the address now
	case err == nil:
		continues := st.Site.Continues(a.s.cluster, broker, &c)
		lost := continues && st.CheckLoss(&c)
		if continues && !lost && c.Ticket != 0 { // a former cursor may be a clone's by now
			st.Landed = c.Next
			a.s.CheckBehind(st, &c)
			st.Adopt(&c)
		}
		st.Site.Boot = a.observe(broker, conn, c.Boot, lost && n.Site.Boot == a.process(broker).boot)
	case codeOf(err) == protocol.NoPermission:
		st.Site.Boot = a.process(broker).boot // asking again would not help
	}
}
