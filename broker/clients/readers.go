package clients

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// A reader is a consumer over HTTP. Operators see it as a member of its group. Other members do not, because it takes no
// part in the division of the queues, and it changes none of the group's subscriptions.
type reader struct {
	listed protocol.Connection
	data   protocol.ConsumerData
}

// readers are the readers of all groups. A connection has at most one.
type readers struct {
	byGroup map[string]map[uint64]reader
	groupOf map[uint64]string
}

// AddReader lists a reader until its connection closes.
func (t *Table) AddReader(c Conn, clientID string, data protocol.ConsumerData) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &t.readers
	r.remove(c.ID())
	if c.Context().Err() != nil {
		return
	}
	if r.byGroup == nil {
		r.byGroup, r.groupOf = map[string]map[uint64]reader{}, map[uint64]string{}
	}
	if r.byGroup[data.GroupName] == nil {
		r.byGroup[data.GroupName] = map[uint64]reader{}
	}
	listed := protocol.Connection{ClientID: clientID, ClientAddr: c.RemoteAddr().String(), Language: protocol.LanguageHTTP.String()}
	r.byGroup[data.GroupName][c.ID()], r.groupOf[c.ID()] = reader{listed, data}, data.GroupName
}

func (r *readers) remove(conn uint64) {
	group := r.groupOf[conn]
	delete(r.groupOf, conn)
	delete(r.byGroup[group], conn)
	if len(r.byGroup[group]) == 0 {
		delete(r.byGroup, group)
	}
}

// addTo adds the readers of a group to the description of its other consumers.
func (r *readers) addTo(c *protocol.ConsumerConnection, group string) {
	for _, conn := range slices.Sorted(maps.Keys(r.byGroup[group])) {
		one := r.byGroup[group][conn]
		if len(c.ConnectionSet) == 0 {
			c.ConsumeType, c.MessageModel, c.ConsumeFromWhere = one.data.ConsumeType, one.data.MessageModel, one.data.ConsumeFromWhere
		}
		if !slices.ContainsFunc(c.ConnectionSet, func(other protocol.Connection) bool { return other.ClientID == one.listed.ClientID }) {
			c.ConnectionSet = append(c.ConnectionSet, one.listed)
		}
		for _, s := range one.data.SubscriptionDataSet {
			if _, known := c.SubscriptionTable[s.Topic]; !known {
				c.SubscriptionTable[s.Topic] = s
			}
		}
	}
}

// Count returns the number of a group's members and readers.
func (t *Table) Count(group string) int {
	members := len(t.Members(group))
	t.mu.RLock()
	defer t.mu.RUnlock()
	ids := map[string]bool{}
	for _, one := range t.readers.byGroup[group] {
		ids[one.listed.ClientID] = true
	}
	return members + len(ids)
}
