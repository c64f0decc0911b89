package forward

import (
	"context"
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
)

// Several upstreams can lead to one receiver, or to copies of it, and store messages there in the same way. They then
// share its cursors, in one of two ways:
//
//   - A failover upstream sends with the ledger of the preferred one (Batch.Ledger). For the source that is no more than
//     another address, so its unknown outcomes, losses and tracks need no rules of their own.
//   - An upstream with a route of its own keeps its own cursors, and moves them past what its peers have stored (Batch.Peers).
//     A copy has its own content, so only the peers' cursors at the receiver are proof, and never their notes.

// Sharing is the part of Features by which upstreams share cursors.
type Sharing struct {
	// SameTarget reports whether an upstream with a Features.Destination stores messages as this one does, at whatever address.
	SameTarget func(destination string) bool
	// Session is a digest of the other settings that the receiver sees, such as the user. They can decide how a message is stored.
	Session string
	// Store returns the Cursor.Store of the receiver, or "" if it has no cursors. It may answer from memory.
	Store func(ctx context.Context) (string, error)
}

// HasUsed reports whether a source of the ledger has had a cursor in a store.
func (l *Ledger) HasUsed(store string) bool {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	return store != "" && l.section.stores[store]
}

// Stores returns all for which HasUsed is true, sorted.
func (l *Ledger) Stores() []string {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.section.stores)), func(store string) bool { return store == "" })
}

// guestLedgers are those of other upstreams with which a Core has delivered messages.
type guestLedgers struct {
	mu  sync.Mutex
	all map[*Ledger]bool
}

// noteServed records that c is the last Core to have delivered a message of a ledger. A failover upstream then looks for
// the losses of that ledger's idle sources, because a replica that has taken over may lack their last messages.
func (c *Core) noteServed(l *Ledger) {
	if l.servedBy.Swap(c.id) == c.id || l == c.ledger {
		return
	}
	c.guests.mu.Lock()
	defer c.guests.mu.Unlock()
	c.guests.all[l] = true
	c.AuditNow()
}

// auditedStates yields the sources of the Core's own ledger, and of those that it serves now.
func (c *Core) auditedStates() iter.Seq[*State] {
	ledgers := []*Ledger{c.ledger}
	c.guests.mu.Lock()
	defer c.guests.mu.Unlock()
	for l := range c.guests.all {
		if l.servedBy.Load() == c.id {
			ledgers = append(ledgers, l)
		}
	}
	return func(yield func(*State) bool) {
		for _, l := range ledgers {
			for s := range l.allStates() {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// A Peer is the source of the same queue at one of Batch.Peers.
type Peer struct {
	// Main and Live are the cursors of its tracks. The driver fills in Next and Fingerprint of those that have a name.
	Main, Live PeerCursor
}

// A PeerCursor is zero for a track that has never been used.
type PeerCursor struct {
	Name              string
	Next, Fingerprint int64

	note Note
}

// Peers returns those of the source that may have stored the next messages. A replay has none, because it is meant to
// store them again.
func (t *Transfer) Peers() (peers []Peer) {
	st, first := t.State, t.slots[t.next].Offset
	if t.Batch.Peers == nil || t.Source.Track != 0 || first < st.ReplayedTo {
		return nil
	}
	live := t.Source
	live.Track = 1
	for upstream, hasRoute := range t.Batch.Peers() {
		main := st.ledger.table.peek(upstream, t.Source)
		overtaken := !hasRoute && st.Site != Site{} && first >= max(main.note.Acked, main.note.Sent)
		if main.Name != "" && main.Name != t.SourceName() && !overtaken {
			peers = append(peers, Peer{main, st.ledger.table.peek(upstream, live)})
		}
	}
	return peers
}

// peek does not wait for the lock of the source, so its note may be out of date.
func (t *Table) peek(upstream string, source Source) (c PeerCursor) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sections[upstream]; s != nil {
		if r := s.find(source); r != nil {
			c.note = r.current.unpack(source.Topic).Note
			c.Name = sourceName(upstream, &c.note)
			if r.staged != (packed{}) { // it covers a request in flight
				c.note.Sent = max(c.note.Sent, r.staged.unpack(source.Topic).Sent)
			}
		}
	}
	return c
}

// Follow returns the source's cursor, which has just been opened, as far ahead as its peers prove the messages to be stored.
// The driver moves it there before Resume.
func (t *Transfer) Follow(own Cursor, peers []Peer) (Cursor, error) {
	st, first := t.State, t.slots[t.next].Offset
	for i := range peers {
		main, next := &peers[i].Main, peers[i].provenTo(own.Store)
		if next <= max(first, own.Next) {
			continue
		}
		switch same, err := st.has(t.Messages, main.Next-1, main.Fingerprint); {
		case err != nil:
			return own, err
		case !same:
			st.NoteFork()
			continue
		}
		switch fingerprint, err := st.fingerprintAt(t.Messages, next-1); {
		case err == nil:
			own.Next, own.Fingerprint = next, fingerprint
		case !errors.Is(err, ErrGone):
			return own, err
		}
	}
	if st.Site == (Site{}) {
		t.reportUnproven(&own, peers)
	}
	return own, nil
}

// provenTo returns the offset before which a store has all that the peer has delivered. The main track passes the messages of the
// live one, which a replica may lack.
func (p *Peer) provenTo(store string) int64 {
	if live := &p.Live; live.note.Site.Store == store && live.Next < live.note.Acked {
		return min(p.Main.Next, max(live.Next, live.note.First))
	}
	return p.Main.Next
}

// reportUnproven reports what a source that begins at own may store again, and what its peers have acknowledged although
// neither the receiver nor the spool has it now.
func (t *Transfer) reportUnproven(own *Cursor, peers []Peer) {
	first, stored, overtakenFrom, overtakenTo := t.slots[t.next].Offset, own.Next, int64(math.MaxInt64), int64(0)
	var acked Note
	for i := range peers {
		main, live := &peers[i].Main, &peers[i].Live
		stored = max(stored, main.Next)
		if live.note.Site.Store == own.Store {
			overtakenFrom, overtakenTo = min(overtakenFrom, live.note.First), max(overtakenTo, main.Next, live.Next)
		}
		if main.note.Site.Store == own.Store && main.note.Acked > acked.Acked {
			acked = main.note
		}
	}
	t.State.ledger.Report(t.Source, max(first, own.Next, overtakenFrom), overtakenTo, CauseRerouted)
	t.State.ledger.Report(t.Source, max(stored, acked.First, acked.Site.First), min(first, acked.Acked), CauseUpstreamLost)
}

// SourceName returns the name by which the receiver knows the batch's source.
func (t *Transfer) SourceName() string { return t.State.ledger.SourceName(&t.State.Note) }
