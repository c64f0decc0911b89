package client

import (
	"cmp"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// A quiet client does not ask a Sluice name server for each route that is due. The first such refresh is a check: its
// response lists the server's recent changes, and all routes that these leave alone count as refreshed too. A route
// without a version, such as one from Apache's name server, is refreshed on its own.

// awaitCheck waits if a refresh depends on a check in progress, and reports whether it still needs a request.
// If the refresh is the check, since is the version after which it asks for changes.
func (t *routeTable) awaitCheck(r *routeRefresh) (since uint64, needed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch check := t.check; {
	case !r.confirmable:
		return 0, true
	case check == nil && !r.confirmed:
		t.check = r
		return t.checked, true
	case check != nil:
		t.mu.Unlock()
		<-check.done
		t.mu.Lock()
	}
	return 0, !r.confirmed
}

// confirmAtBroker makes a check through Options.AskChanges, and reports whether that has confirmed the refresh's route.
func (c *Client) confirmAtBroker(r *routeRefresh, since uint64) bool {
	if since == 0 || c.o.AskChanges == nil {
		return false
	}
	changes := lookup.ChangesOf(cmp.Or(c.o.AskChanges(since), new(protocol.Command)))
	if changes.Covers(since) {
		c.routes.confirm(changes)
	}
	c.routes.mu.Lock()
	defer c.routes.mu.Unlock()
	return r.confirmed
}

// confirm applies the response to a check.
func (t *routeTable) confirm(changes lookup.Changes) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.checked = changes.Version
	for topic, entry := range t.routes {
		unchanged := changes.Unchanged(topic, entry.version)
		for name := range entry.layout.brokers {
			if !changes.Unchanged(name, entry.version) {
				unchanged = false
			} else if group := t.groups[name]; group != nil && !group.vacant {
				group.confirmedAt = time.Now()
			}
		}
		entry.version = 0
		if unchanged {
			entry.version, entry.askedAt = changes.Version, time.Now()
		}
		t.routes[topic] = entry
		if r := t.refreshing[topic]; r != nil {
			r.confirmed = unchanged
		}
	}
}
