package postgres

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/upstream/forward"
)

// This file shares cursors with other upstreams; see forward.Sharing. Each source writes only its own row, which is all
// that earlier releases read. Opening it moves it past what the rows of its peers cover. Each transaction then locks those
// rows too, and fails if a peer has stored its messages meanwhile.

// sameTarget implements forward.Sharing.SameTarget.
func (d *Driver) sameTarget(destination string) bool {
	return strings.HasPrefix(destination, siteName+" ") && strings.HasSuffix(destination, d.target)
}

// session returns forward.Sharing.Session. It covers all of the startup message, which a default, a trigger or a policy can
// read. The name of the database is among that, because a pooler can have several for one, each with its own settings.
func (d *Driver) session() string {
	login := d.pool.config
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q", login.User, login.Database, login.RuntimeParams["options"], login.RuntimeParams["application_name"]))
	return hex.EncodeToString(sum[:8])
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

// knownPeers has what the driver has learned of its peers' cursors, by source.
type knownPeers struct {
	mu       sync.Mutex
	fenced   map[string]bool
	unproven map[string]int64 // positions that are ahead and prove nothing, as after a restore of the spool
}

// noteRead records that a cursor has been read, and thus fenced.
func (k *knownPeers) noteRead(source string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.fenced == nil {
		k.fenced = map[string]bool{}
	}
	k.fenced[source] = true
	delete(k.unproven, source)
}

func (k *knownPeers) noteUnproven(source string, position int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.unproven == nil {
		k.unproven = map[string]int64{}
	}
	k.unproven[source] = position
}

func (k *knownPeers) get(source string) (unproven int64, fenced bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.unproven[source], k.fenced[source]
}

// followPeers moves a cursor that has just been opened past the messages that the source's peers have stored.
func (p *publisher) followPeers(opened forward.Cursor, first int64) (forward.Cursor, error) {
	d, source, peers := p.d, p.transfer.SourceName(), p.transfer.Peers()
	for i := range peers {
		for _, c := range []*forward.PeerCursor{&peers[i].Main, &peers[i].Live} {
			if err := d.readPeer(p.ctx, c); err != nil {
				return opened, cursorFailed(err)
			}
		}
	}
	moved, err := p.transfer.Follow(opened, peers)
	if err != nil {
		return opened, err
	}
	for i := range peers {
		if c := &peers[i].Main; c.Next > max(first, moved.Next) {
			d.peers.noteUnproven(c.Name, c.Next)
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

// readPeer fills in a cursor, if the database has it. The first read fences the peer's requests in the network, which
// may have been made without a guard. If each read did, two peers would keep fencing each other.
func (d *Driver) readPeer(ctx context.Context, c *forward.PeerCursor) error {
	if c.Name == "" {
		return nil
	}
	var change int64
	if _, fenced := d.peers.get(c.Name); !fenced {
		change = rand.Int64()
	}
	var row [][]string
	err := d.lockCursor(ctx, c.Name, command{sql: d.cursors.read, parameters: text(d.Ledger().Edge(), c.Name, decimal(change)), rows: &row})
	if err != nil || len(row) == 0 {
		return err
	}
	if !scan(row[0], &c.Next, &c.Fingerprint) {
		return errUnexpected
	}
	d.peers.noteRead(c.Name)
	return nil
}

// withGuards returns the commands on cursors that begin a request, and the index of advance among them. They are in the order
// of the cursors' names, so that peers do not deadlock.
func (r *request) withGuards(advance command) (commands []command, own int) {
	d, source := r.d, r.transfer.SourceName()
	names := []string{source}
	for _, peer := range r.transfer.Peers() {
		names = append(names, peer.Main.Name)
	}
	slices.Sort(names)
	for _, name := range names {
		if name == source {
			commands = append(commands, advance)
			continue
		}
		unproven, _ := d.peers.get(name)
		limit := max(r.messages[0].QueueOffset, unproven)
		commands = append(commands, command{sql: d.cursors.guard, parameters: text(d.Ledger().Edge(), name, decimal(limit))})
	}
	return commands, slices.Index(names, source)
}
