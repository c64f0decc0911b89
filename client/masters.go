package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// termMemory is how long after its last confirmation a term overrules routes with a lower one. A group
	// that is set up again starts with a low term.
	termMemory = 2 * time.Minute
	// failoverGrace is how long a route keeps a replicated broker that has lost its master while other brokers
	// have one. Without it, each fail-over would move consumers to other queues, and with an older name server keys too.
	failoverGrace = 10 * time.Second
)

// A brokerGroup is the newest master that any route has named for one broker name.
type brokerGroup struct {
	members     map[int64]string // includes the master
	term        int64            // 0 if the name server tells none
	confirmedAt time.Time
	vacant      bool // a later route had no master
}

// overrules reports whether a route with these members and this term comes from a name server that has
// missed a fail-over.
func (g *brokerGroup) overrules(members map[int64]string, term int64) bool {
	return term < g.term && members[masterID] != g.members[masterID] && time.Since(g.confirmedAt) < termMemory
}

// A masterChange says that a broker name has a new master, or has one again.
type masterChange struct {
	broker, master string
	deposed        string // the previous master's address, if that has left the group
}

// A routeUpdate is the effect of a name server's response on the table.
type routeUpdate struct {
	route   *Route // in force now
	changed bool
	stale   bool // the name server has missed a fail-over
	masters []masterChange
}

// update learns the masters of a route and stores it, in one step.
func (t *routeTable) update(r *Route) (u routeUpdate) {
	t.mu.Lock()
	defer t.mu.Unlock()
	corrected, changes := t.learnLocked(r)
	u.route, u.changed = t.putLocked(corrected)
	u.stale, u.masters = corrected != r, changes
	entry := t.routes[r.Topic]
	entry.askedAt, entry.version = time.Now(), 0
	if !u.stale && entry.postponedAt.IsZero() {
		entry.version, t.checked = r.version, cmp.Or(t.checked, r.version)
	}
	t.routes[r.Topic] = entry
	return u
}

// learn records the masters of a route, and applies each change of a replicated broker to all routes. It
// returns r with the masters that it has missed.
func (t *routeTable) learn(r *Route) (corrected *Route, changes []masterChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.learnLocked(r)
}

func (t *routeTable) learnLocked(r *Route) (corrected *Route, changes []masterChange) {
	corrected = r
	for name, members := range r.brokers {
		known, term := t.groups[name], r.terms[name]
		master, hasMaster := members[masterID]
		switch {
		case known != nil && known.overrules(members, term):
			corrected = corrected.withMembers(name, known.members)
			continue
		case !hasMaster:
			if known != nil {
				known.vacant = true
			}
			continue
		case known != nil && (known.vacant || known.members[masterID] != master || known.term < term):
			change := masterChange{broker: name, master: master}
			if old := known.members[masterID]; !slices.Contains(slices.Collect(maps.Values(members)), old) {
				change.deposed = old
			}
			changes = append(changes, change)
		case known != nil:
			*known = brokerGroup{members: members, term: term, confirmedAt: time.Now()}
			continue
		}
		t.groups[name] = &brokerGroup{members: members, term: term, confirmedAt: time.Now()}
		if term > 0 {
			t.replaceMembersLocked(name, members)
		}
	}
	return corrected, changes
}

// replaceMembersLocked gives a broker other addresses in all routes.
func (t *routeTable) replaceMembersLocked(broker string, members map[int64]string) {
	replaced := make(map[*Route]*Route)
	for topic, entry := range t.routes {
		if old, ok := entry.layout.brokers[broker]; !ok || maps.Equal(old, members) {
			continue
		}
		if replaced[entry.layout] == nil {
			replaced[entry.layout] = entry.layout.withMembers(broker, members)
		}
		t.routes[topic] = routeEntry{layout: replaced[entry.layout]}
	}
}

// withMembers returns a copy of the route in which a broker has these members, one of which is its master.
func (r *Route) withMembers(broker string, members map[int64]string) *Route {
	c := r.withTopic(r.Topic)
	c.brokers = maps.Clone(r.brokers)
	c.brokers[broker] = members
	c.Write = c.withMaster()
	return c
}

// postponesLocked reports whether the route r should not replace a topic's entry yet; see failoverGrace.
func (t *routeTable) postponesLocked(entry routeEntry, r *Route) bool {
	if entry.layout == nil || len(r.Write) == 0 {
		return false
	}
	for name := range entry.layout.brokers {
		_, had := entry.layout.Master(name)
		if _, has := r.Master(name); had && !has && t.groups[name] != nil && t.groups[name].term > 0 {
			if entry.postponedAt.IsZero() {
				entry.postponedAt = time.Now()
				t.routes[r.Topic] = entry
			}
			return time.Since(entry.postponedAt) < failoverGrace
		}
	}
	return false
}

// isReplicated reports whether a broker name has had a term, so that another member may replace its master.
func (t *routeTable) isReplicated(broker string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.groups[broker] != nil && t.groups[broker].term > 0
}

// sampleTopics returns topics whose routes together have all brokers in use.
func (t *routeTable) sampleTopics() (topics []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	covered := make(map[string]bool)
	for topic, entry := range t.routes {
		before := len(covered)
		for name := range entry.layout.brokers {
			covered[name] = true
		}
		if len(covered) > before {
			topics = append(topics, topic)
		}
	}
	return topics
}

// followMasters ends the requests to deposed masters, and makes all that waits for a master try again.
func (c *Client) followMasters(changes []masterChange) {
	if len(changes) == 0 {
		return
	}
	c.watch.source.Store(0)
	for _, change := range changes {
		c.logger.Info("broker has a new master", "broker", change.broker, "master", change.master)
		if change.deposed == "" {
			continue
		}
		if addr := c.names.locate(change.deposed); addr != c.names.locate(change.master) {
			c.remote.Abandon(addr)
			if c.o.OnDeposed != nil {
				c.o.OnDeposed(addr)
			}
		}
	}
	for _, m := range c.members.allConsumers() {
		m.suspendLocks() // until the new master has confirmed them
		m.refreshSoon()
	}
	c.masterChanged.notify()
}

// MasterChanged returns a channel that is closed when a broker next gets a new master. Call it before a
// request, and end the pause after a failure when it closes.
func (c *Client) MasterChanged() <-chan struct{} { return c.masterChanged.next().Done() }

// A broadcast tells any number of goroutines of the next event. The zero value is ready for use.
type broadcast struct{ pending atomic.Pointer[event] }

type event struct {
	ctx    context.Context
	happen context.CancelFunc
}

// next returns a context that ends at the next notify.
func (b *broadcast) next() context.Context {
	for {
		if e := b.pending.Load(); e != nil {
			return e.ctx
		}
		e := new(event)
		e.ctx, e.happen = context.WithCancel(context.Background())
		b.pending.CompareAndSwap(nil, e)
	}
}

func (b *broadcast) notify() {
	if e := b.pending.Swap(nil); e != nil {
		e.happen()
	}
}
