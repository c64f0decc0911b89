package postgres

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/internal/delivery/forward"
)

// This file shares cursors with other upstreams; see forward.Sharing. Each source writes only its own row, which is all
// that earlier releases read. Opening it moves it past what the rows of its peers cover. Each transaction then locks those
// rows too, and fails if a peer has stored its messages meanwhile.

// sameTarget implements forward.Sharing.SameTarget.
func (d *Driver) sameTarget(destination string) bool {
	return strings.HasPrefix(destination, siteName+" ") && strings.HasSuffix(destination, d.target)
}

// store implements forward.Sharing.Store.
func (d *Driver) store(ctx context.Context) (string, error) {
	if known, _ := d.positions.get(""); known == "" { // a replica may have got the table since the last read
		d.positions.current.Store(false)
	}
	err := d.refresh(ctx)
	known, _ := d.positions.get("")
	return known, err
}

// strangers has the positions of peers that are ahead and prove nothing, as after a restore of the spool.
type strangers struct {
	mu   sync.Mutex
	next map[string]int64 // by source
}

func (s *strangers) add(source string, next int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = map[string]int64{}
	}
	s.next[source] = next
}

func (s *strangers) get(source string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next[source]
}

// followPeers moves a cursor that has just been opened past the messages that the source's peers have stored.
func (p *publisher) followPeers(opened forward.Cursor, first int64) (forward.Cursor, error) {
	d, source := p.d, p.transfer.SourceName()
	for i := range p.peers {
		for _, c := range []*forward.PeerCursor{&p.peers[i].Main, &p.peers[i].Live} {
			if err := d.readPeer(p.ctx, c); err != nil {
				return opened, cursorFailed(err)
			}
		}
	}
	moved, err := p.transfer.Follow(opened, p.peers)
	if err != nil {
		return opened, err
	}
	for i := range p.peers {
		if c := &p.peers[i].Main; c.Next > max(first, moved.Next) {
			d.strangers.add(c.Name, c.Next)
		}
	}
	if moved.Next > opened.Next {
		if _, err := d.transact(p.ctx, d.advance(source, &opened, &moved)); err != nil {
			return opened, cursorFailed(err)
		}
		d.positions.record(source, moved.Next)
	}
	return moved, nil
}

// readPeer fills in a cursor, if the database has it.
func (d *Driver) readPeer(ctx context.Context, c *forward.PeerCursor) error {
	if c.Name == "" {
		return nil
	}
	var row [][]string
	err := d.lockCursor(ctx, c.Name, command{sql: d.cursors.read, parameters: text(d.Ledger().Edge(), c.Name), rows: &row})
	if err == nil && len(row) > 0 && !scan(row[0], &c.Next, &c.Fingerprint) {
		return errUnexpected
	}
	return err
}

// withGuards returns the commands on cursors that begin a request, and the index of advance among them. They are in the order
// of the cursors' names, so that peers do not deadlock.
func (r *request) withGuards(advance command) (commands []command, own int) {
	d, source := r.d, r.transfer.SourceName()
	names := []string{source}
	for i := range r.peers {
		names = append(names, r.peers[i].Main.Name)
	}
	slices.Sort(names)
	for _, name := range names {
		if name == source {
			commands = append(commands, advance)
			continue
		}
		limit := max(r.messages[0].QueueOffset, d.strangers.get(name))
		commands = append(commands, command{sql: d.cursors.guard, parameters: text(d.Ledger().Edge(), name, decimal(limit))})
	}
	return commands, slices.Index(names, source)
}
