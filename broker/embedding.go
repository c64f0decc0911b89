package broker

import (
	"slices"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/remoting"
)

// ClientConn returns the latest connection of the client with a return address, or false if it has none, or may not
// get replies any more.
func (b *Broker) ClientConn(address string) (clients.Conn, bool) {
	c, ok := b.clients.Reach(address)
	_, relayed := c.(relayedProducer)
	if conn, remote := c.(*remoting.Conn); relayed || remote && !b.access.MayGetReply(conn) {
		return nil, false
	}
	return c, ok
}

// HasConsumers reports whether a consumer group subscribes to a topic, has an offset in it, or has
// pulled from it during the last day.
func (b *Broker) HasConsumers(topic string) bool {
	return b.stats.HasGroups(topic) || len(b.clients.Groups(topic)) > 0 || len(b.committedGroups(topic)) > 0
}

// committedGroups returns the groups that have an offset in a topic. Apache's tools delete a group and leave its offsets.
func (c *core) committedGroups(topic string) []string {
	return slices.DeleteFunc(c.offsets.Groups(topic), func(group string) bool {
		_, exists := c.groups.Get(group)
		return !exists
	})
}
