// Package landing keeps the cursors by which each message is stored once: those of the edges that forward
// to a broker (Table.Append), and those of producers, idempotency keys and inputs (Claims).
//
// The table is an index of the log. Every landed record carries a Mark, so a cursor is as
// durable as its messages, one by one; a snapshot only spares a start the reading of the whole
// log. It is saved after a flush of that log, so a power cut leaves no cursor ahead of its messages.
//
// Lock order: the saver, the table, the spool's append lock. The retention hook waits for none of them.
package landing

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// DefaultWindow is the default of Options.Window.
const DefaultWindow = 200_000

// Options configure a Table. All but MaxCursors and Window are required.
type Options struct {
	Spool      *spool.Spool
	FS         segment.FS
	Path       string // of the snapshot
	MaxCursors int    // default 262144
	Window     int    // the least number of Key cursors that are kept, and of Producer cursors; default DefaultWindow
	Replicated bool   // other replicas follow the Spool's deletions
	Logger     *slog.Logger
}

// A Table is the cursors of one broker. It is safe for concurrent use.
// Lock order: the saver, mu, the spool's.
type Table struct {
	o      Options
	secret secret
	boot   int64 // random; see protocol.OpenLandingResponse
	// replayBytes of log behind the snapshot call for the next, before retention has to wait for it.
	replayBytes int64

	mu      sync.Mutex // held across an append: log and cursors move together
	cursors map[ID]cursor
	tickets int64 // the last one given out

	keys, producers window
	holders         map[ID]holder
	released        chan struct{} // nil unless a request waits for a claim
	short           atomic.Bool   // a window is

	saver  *state.Saver
	file   *state.File
	saved  atomic.Int64 // log offset of the snapshot; noSnapshot
	landed atomic.Int64 // log offset behind the last mark
	size   atomic.Int64 // bytes of the cursors in the last snapshot
	// awaited says that a deletion cannot happen without the next snapshot, which may therefore use the ballast.
	awaited atomic.Bool
}

type cursor struct {
	next, fingerprint int64
	used              int64 // the log's end when it was last claimed or moved
	ticket            int64 // 0: none since the start
}

// ErrStale refuses messages that do not follow the cursor, or whose ticket is not the last.
var ErrStale = protocol.Errorf(protocol.LandingStale, "the cursor is not where the request expects it; open the cursor again")

// Claim says where a cursor is, once that is durable, and gives out a new ticket for it. The
// answer is final: what is still on its way with an older ticket will not land.
func (t *Table) Claim(ctx context.Context, id ID) (protocol.OpenLandingResponse, error) {
	if t.saved.Load() == noSnapshot { // no seal may be in the log before its secret is on disk
		if err := t.saver.Save(); err != nil {
			return protocol.OpenLandingResponse{}, err
		}
	}
	if err := t.lockWhenFree(ctx, id); err != nil {
		return protocol.OpenLandingResponse{}, err
	}
	if t.tickets == 0 {
		t.tickets = rand.Int64N(1 << 48)
	}
	t.tickets++
	c := t.cursors[id]
	c.ticket, c.used = t.tickets, t.logEnd()
	t.putLocked(id, c)
	t.mu.Unlock()
	return t.describe(id, c), commit.WaitForResponse(ctx, t.o.Spool, c.used, commit.AsConfigured)
}

// Read says where the cursor with a name is. It fences nothing and gives no ticket, so the cursor may be another
// user's. Only the cursor's messages and the responses to its owner show the name.
func (t *Table) Read(name []byte) (protocol.OpenLandingResponse, error) {
	raw, err := text.AppendDecode(nil, name)
	if err != nil || len(raw) != len(ID{}) {
		return protocol.OpenLandingResponse{}, protocol.Errorf(protocol.InvalidParameter, "%.40q is not the name of a cursor", name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.cursors[ID(raw)]
	c.ticket = 0
	return t.describe(ID(raw), c), nil
}

func (t *Table) describe(id ID, c cursor) protocol.OpenLandingResponse {
	return protocol.OpenLandingResponse{
		Store: strconv.FormatUint(t.secret.seal(Mark{}, -1), 36), Cursor: id.String(),
		Ticket: c.ticket, Next: c.next, Fingerprint: c.fingerprint, Boot: t.boot,
	}
}

// Append stores a joined batch of marked messages and moves the cursor from after behind the last
// one, or does neither. The error is ErrStale or the spool's. It does not wait for durability.
func (t *Table) Append(batch *spool.Batch, ticket, after int64, last Mark) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.cursors[last.Cursor]; ticket == 0 || c.ticket != ticket || c.next != after {
		return ErrStale
	}
	if err := commit.Append(t.o.Spool, batch, 0, batch.Len()); err != nil {
		return err
	}
	t.cursors[last.Cursor] = cursor{next: last.Sequence + 1, fingerprint: last.Fingerprint, used: batch.End(), ticket: ticket}
	t.landed.Store(batch.End())
	t.wantIfFarBehind()
	return nil
}

func (t *Table) wantIfFarBehind() {
	if t.landed.Load()-t.saved.Load() > t.replayBytes && t.saver.Err() == nil {
		t.saver.Soon()
	}
}

func (t *Table) logEnd() int64 {
	end := t.o.Spool.End()
	return end
}

func (t *Table) putLocked(id ID, c cursor) {
	if _, known := t.cursors[id]; !known && len(t.cursors) >= t.o.MaxCursors {
		t.evictLocked()
	}
	t.cursors[id] = c
}

// evictLocked forgets the longest unused eighth of the cursors of the user who has most: who
// makes them without end loses only their own.
func (t *Table) evictLocked() {
	owned := map[owner][]ID{}
	var most []ID
	for id := range t.cursors {
		ids := append(owned[owner(id[:])], id)
		if owned[owner(id[:])] = ids; len(ids) > len(most) {
			most = ids
		}
	}
	slices.SortFunc(most, func(a, b ID) int { return cmp.Compare(t.cursors[a].used, t.cursors[b].used) })
	most = most[:len(most)/8+1]
	for _, id := range most {
		delete(t.cursors, id)
	}
	t.o.Logger.Warn("the table of repeated sends is full; forgetting the senders that have been silent longest", "limit", t.o.MaxCursors, "forgotten", len(most))
}
