package namesrv

import (
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// failoverWindow is how long after its last member has left a replicated broker is expected back.
const failoverWindow = 10 * time.Second

// A masterTerm is the newest master of a replicated broker. It outlives that master's registration by
// RouteOptions.BrokerTimeout, so that a deposed master cannot take the route back, while a group that is
// set up again can reuse the name.
type masterTerm struct {
	addr   string
	term   int64
	liveAt time.Time // when that master was last known to be registered
	leftAt time.Time // when the last member left; zero while one is registered
}

// deposedLocked reports whether r claims to be master although another address has had a higher term.
func (t *RouteTable) deposedLocked(r *Registration) bool {
	newest := t.terms[r.Name]
	return r.ID == masterID && newest != nil && newest.addr != r.Addr && newest.term > r.Version.StateVersion
}

// overtaken reports whether r is a slave's last registration that arrives after its first one as the master l.
func (l *liveBroker) overtaken(r *Registration) bool {
	return l != nil && l.name == r.Name && l.id == masterID && r.ID != masterID &&
		l.conn.ID() > r.Conn.ID() && l.version.StateVersion >= r.Version.StateVersion
}

// recordTermLocked follows a registration. previous is the address that had its id.
func (t *RouteTable) recordTermLocked(r *Registration, previous string, now time.Time) {
	newest := t.terms[r.Name]
	switch {
	case r.ID != masterID:
		if newest != nil {
			newest.leftAt = time.Time{}
		}
	case r.Version.StateVersion <= 0: // not replicated
		delete(t.terms, r.Name)
	case newest != nil || len(t.terms) < t.o.MaxBrokers:
		t.terms[r.Name] = &masterTerm{addr: r.Addr, term: r.Version.StateVersion, liveAt: now}
		if newest == nil || previous != r.Addr || newest.term != r.Version.StateVersion {
			t.changes.Add(r.Name)
			t.mastersVersion++
			close(t.mastersChanged)
			t.mastersChanged = make(chan struct{})
		}
	}
}

func (t *RouteTable) expireTermsLocked(now time.Time) {
	for name, newest := range t.terms {
		if b := t.brokers[name]; b != nil && b.hasMaster() {
			newest.liveAt = now
		} else if now.Sub(newest.liveAt) > t.o.BrokerTimeout {
			delete(t.terms, name)
		}
	}
}

// masters returns the version of the masters, and a channel that is closed when it changes.
func (t *RouteTable) masters() (version uint64, changed <-chan struct{}) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mastersVersion, t.mastersChanged
}

// routeTerms returns the terms that belong to a topic's route; see protocol.FieldTerms. It also returns the changes so far.
func (t *RouteTable) routeTerms(name string, now time.Time) (protocol.RouteTerms, lookup.Changes) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	info := protocol.RouteTerms{Version: t.mastersVersion, Terms: map[string]int64{}}
	if tp := t.topics[name]; tp != nil {
		for _, q := range tp.queues {
			if newest := t.terms[q.BrokerName]; newest != nil {
				info.Terms[q.BrokerName] = newest.term
			}
		}
		return info, t.changes
	}
	for brokerName, newest := range t.terms {
		if now.Sub(newest.leftAt) < failoverWindow {
			info.Terms[brokerName] = newest.term
		}
	}
	return info, t.changes
}
