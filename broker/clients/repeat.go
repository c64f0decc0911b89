package clients

import "time"

// Clients send the same heartbeat every 30 seconds, with all that they subscribe to. To
// read it again costs a hundred times as much as to see that it is the same, and that
// nothing has happened in its groups since.

// heard is the last heartbeat of a connection.
type heard struct {
	sum       uint64 // 0: it is to be read again
	subChange bool   // what it was answered
	consumers []groupVersion
	producers []string
}

type groupVersion struct {
	name    string
	version uint64
}

// rememberLocked notes a heartbeat that would change nothing if it came again. Version 1
// is always answered that subscriptions are wanted; other answers that say so are given
// once.
func (t *Table) rememberLocked(b *beat, sum uint64) {
	entry := t.conns[b.conn.ID()]
	if entry == nil {
		return
	}
	entry.last = heard{}
	if sum == 0 || b.err != nil || b.subChange != (b.data.HeartbeatFingerprint == 0) {
		return
	}
	last := heard{sum: sum, subChange: b.subChange, producers: b.producers}
	for _, data := range b.consumers {
		last.consumers = append(last.consumers, groupVersion{data.GroupName, t.consumers[data.GroupName].version})
	}
	entry.last = last
}

// Repeat does what Heartbeat would when the last heartbeat of a connection comes again,
// and returns its consumer groups. Unless ok, nothing is done: it is another one, or
// something has changed since.
func (t *Table) Repeat(c Conn, sum uint64) (groups []string, subChange, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry := t.conns[c.ID()]
	if entry == nil || sum == 0 || entry.last.sum != sum {
		return nil, false, false
	}
	for _, at := range entry.last.consumers {
		if g := t.consumers[at.name]; g == nil || g.version != at.version || g.members[c.ID()] == nil {
			return nil, false, false
		}
	}
	for _, name := range entry.last.producers {
		if t.producers[name][c.ID()] == nil {
			return nil, false, false
		}
	}
	now := time.Now()
	for _, name := range entry.last.producers {
		t.producers[name][c.ID()].seen = now
	}
	for _, at := range entry.last.consumers {
		g := t.consumers[at.name]
		m := g.members[c.ID()]
		m.seen = now
		t.warnDuplicate(g, m)
		groups = append(groups, at.name)
	}
	return groups, entry.last.subChange, true
}
