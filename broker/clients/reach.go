package clients

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// A Member is one connection of a group and the client at its other end.
type Member struct {
	ClientID string
	Client   Client
	Conn     Conn
}

// Connected returns the connections of a group's consumers, for requests that are
// pushed to each of them; by client id, that of the latest connection first. It is
// nil when none is connected.
func (t *Table) Connected(group string) []Member {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[group]
	if g == nil {
		return nil
	}
	list := slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		return cmp.Or(cmp.Compare(a.clientID, b.clientID), cmp.Compare(b.joined, a.joined))
	})
	members := make([]Member, len(list))
	for i, m := range list {
		members[i] = Member{ClientID: m.clientID, Client: m.client, Conn: m.conn}
	}
	return members
}

// Member returns the consumer that a client id names. Where two connections use the
// id, it is the later one: the other is most often dead.
func (t *Table) Member(group, clientID string) (Member, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[group]
	if g == nil || g.ids[clientID] == 0 {
		return Member{}, false
	}
	var last *member
	for _, m := range g.members {
		if m.clientID == clientID && (last == nil || m.joined > last.joined) {
			last = m
		}
	}
	return Member{ClientID: last.clientID, Client: last.client, Conn: last.conn}, true
}

// Reach returns the connection of the client that has an Address, whatever it is to the
// broker: the latest, where there are several.
func (t *Table) Reach(address string) (Conn, bool) {
	user, clientID := SplitAddress(address)
	t.mu.RLock()
	defer t.mu.RUnlock()
	if c := t.latestLocked(user, clientID); c != nil {
		return c.conn, true
	}
	if c, ok := t.askers[address]; ok {
		return c, true
	}
	// Apache's broker leaves the bare id in a request. That names a client only if one user has it.
	same := t.named[clientID]
	if address != clientID || len(same) == 0 || slices.ContainsFunc(same, func(c *connection) bool { return c.user != same[0].user }) {
		return nil, false
	}
	return same[len(same)-1].conn, true
}

// Has reports whether a client of a user has sent a heartbeat with an id, and is still connected.
func (t *Table) Has(user, clientID string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.latestLocked(user, clientID) != nil
}

func (t *Table) latestLocked(user, clientID string) *connection {
	for _, c := range slices.Backward(t.named[clientID]) {
		if c.user == user {
			return c
		}
	}
	return nil
}

// maxAskerID bounds what is kept of a connection; real ids are an address, a process and
// an instance.
const maxAskerID = 1024

// Asked notes that a client waits for a reply to a message that came over a connection.
// The Go client asks before its first heartbeat, and would not be found.
func (t *Table) Asked(c Conn, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.Context().Err() != nil || len(address) > maxAskerID {
		return
	}
	t.forgetAskerLocked(c)
	t.askers[address], t.asked[c.ID()] = c, address
}

func (t *Table) forgetAskerLocked(c Conn) {
	id, ok := t.asked[c.ID()]
	if !ok {
		return
	}
	delete(t.asked, c.ID())
	if last, ok := t.askers[id]; ok && last.ID() == c.ID() { // else it has asked over a newer one
		delete(t.askers, id)
	}
}

// AllProducers lists the producers of every group (request 328).
func (t *Table) AllProducers() map[string][]protocol.ProducerInfo {
	now := time.Now()
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make(map[string][]protocol.ProducerInfo, len(t.producers))
	for group, members := range t.producers {
		list := make([]protocol.ProducerInfo, 0, len(members))
		for _, m := range members {
			list = append(list, protocol.ProducerInfo{
				ClientID: m.clientID, RemoteIP: "/" + m.conn.RemoteAddr().String(), Language: m.client.Language.String(), Version: m.client.Version,
				LastUpdateTimestamp: now.Add(m.seen.Sub(now)).UnixMilli(), // by the clock as it is now
			})
		}
		slices.SortFunc(list, func(a, b protocol.ProducerInfo) int {
			return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.RemoteIP, b.RemoteIP))
		})
		all[group] = list
	}
	return all
}
