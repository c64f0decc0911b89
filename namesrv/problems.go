package namesrv

import (
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// registrationGap is a time within which each running broker registers, with a margin.
const registrationGap = 90 * time.Second

var (
	// brokerAway is reported by a name server at which no member of a broker group is registered. That group's ordering keys wait.
	brokerAway = health.Kind{Code: "broker-away", Severity: health.Notice,
		Fix: "Start the broker, or retire it with 'sluice cluster forget'."}
	// nameShared is reported when two running brokers have one name, as after cloning a host. Consumers see only one at a time.
	nameShared = health.Kind{Code: "broker-name-shared", Severity: health.Degraded,
		Fix: "Give one of them another broker.name. Keep both data directories: each may have messages that the other lacks."}
	// routesUnsaved is reported when the name server cannot write `routes.json`, so that a restart may forget a broker that is away.
	routesUnsaved = health.Kind{Code: "routes-unsaved", Severity: health.Degraded,
		Fix: "Free space on the name server's disk, or repair it."}
)

// A rivalry tracks the masters that replace each other under one broker name.
type rivalry struct {
	addr     string    // of the master that was replaced last
	conn     uint64    // its connection
	returned time.Time // when a replaced master last took its place back
}

// noteRivalLocked records that r replaces the master at old. A fail-over changes the term or the state version, and
// a restart the connection, so only two running copies of one broker take turns.
func (t *RouteTable) noteRivalLocked(b *broker, r *Registration, old string, now time.Time) {
	l := t.live[member{b.cluster, old}]
	if l == nil || r.ID != masterID || t.terms[r.Name] != nil || l.version.StateVersion != r.Version.StateVersion {
		return
	}
	if b.rival.addr == r.Addr && b.rival.conn == r.Conn.ID() {
		b.rival.returned = now
	}
	b.rival.addr, b.rival.conn = old, l.conn.ID()
}

// awayGroups returns the names of the broker groups that have queues and no registered member, in order.
func (t *RouteTable) awayGroups() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.absent)), func(name string) bool { return t.brokers[name] != nil })
}

// Problems implements health.Part.
func (n *NameServer) Problems() (found []health.Problem) {
	if n.saver != nil {
		if err := n.saver.Err(); err != nil {
			found = append(found, routesUnsaved.Problemf("", "the name server cannot save its routes, so ordering keys may move after its next start: %v", err))
		}
	}
	if time.Since(n.opened) > registrationGap {
		for _, name := range n.routes.awayGroups() {
			found = append(found, brokerAway.Problemf(name, "broker %q is away; its messages and its ordering keys wait for it", name))
		}
	}
	n.routes.mu.RLock()
	defer n.routes.mu.RUnlock()
	for name, b := range n.routes.brokers {
		if time.Since(b.rival.returned) < registrationGap {
			found = append(found, nameShared.Problemf(name, "%q and %q both run as broker %q, so consumers miss messages", b.addrs[masterID], b.rival.addr, name))
		}
	}
	return found
}
