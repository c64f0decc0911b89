package groups

import (
	"reflect"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol"
)

// withDelivery returns c with the delivery settings of from. A consumer is told one value of these for all brokers,
// whereas an operator may want the other settings to differ.
func withDelivery(c, from protocol.SubscriptionGroupConfig) protocol.SubscriptionGroupConfig {
	c.ConsumeMessageOrderly, c.RetryMaxTimes, c.GroupRetryPolicy = from.ConsumeMessageOrderly, from.RetryMaxTimes, from.GroupRetryPolicy
	return c
}

// updated returns the group that an operator's settings make of old, which may be nil.
func (t *Table) updated(old *Group, c protocol.SubscriptionGroupConfig) *Group {
	if old == nil {
		old = newGroup(protocol.NewSubscriptionGroupConfig(c.GroupName))
	}
	g := newGroup(c)
	g.changed = old.changed
	if !reflect.DeepEqual(c, withDelivery(c, old.SubscriptionGroupConfig)) {
		g.changed = max(t.o.Now().UnixMilli(), old.precedence()+1)
	}
	return g
}

// precedence orders the versions of a group's delivery settings, and is 0 if no operator has set them.
func (g *Group) precedence() int64 {
	if g.ConsumeMessageOrderly || g.RetryMaxTimes != protocol.NewSubscriptionGroupConfig("").RetryMaxTimes {
		return max(g.changed, 1) // Apache's broker and earlier releases store no time
	}
	return g.changed
}

// deletions are the groups that operators have deleted since the start. Other brokers may still have them.
type deletions struct {
	mu    sync.Mutex
	names map[string]bool
}

func (d *deletions) add(name string, limit int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names == nil || len(d.names) >= limit {
		d.names = map[string]bool{}
	}
	if checkStored(name) == nil {
		d.names[strings.Clone(name)] = true
	}
}

func (d *deletions) has(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.names[name]
}

// Merge takes the order and the retry settings of each group for which an operator has changed them later in
// another broker's table. Such a group is created if it does not exist, unless it was deleted here.
func (t *Table) Merge(other *protocol.SubscriptionGroupWrapper) error {
	return t.rows.ChangeUnlessSuspended(statefile.ShortWait, func(now *view) (changes, error) {
		next, count := changes{}, now.Len()
		for name, c := range other.SubscriptionGroupTable {
			g, own := newGroup(c), group(now.Get(c.GroupName))
			g.changed = other.ChangeTimeTable[name]
			c.Attributes = nil // check takes them for changes
			switch {
			case g.precedence() == 0 || check(&c) != nil || t.deleted.has(name):
			case own == nil:
				count++
				put(next, now, g)
			case g.precedence() > own.precedence():
				g.SubscriptionGroupConfig = withDelivery(own.SubscriptionGroupConfig, c)
				put(next, now, g)
			}
		}
		return next, t.room(count)
	})
}
