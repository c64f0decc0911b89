package forward

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/sluicemq/sluice/internal/identity"
	"github.com/sluicemq/sluice/internal/wake"
)

// LedgerOptions configure a Ledger and hold the state that its Keeper has saved.
type LedgerOptions struct {
	Edge        string   // see cargo.CheckEdge
	FormerEdges []string // ids that the edge has had before
	Epoch       string   // of the spool
	Upstream    string   // its name; two upstreams that lead to one broker have separate cursors there
	Opened      int64    // the end of the spool's log when the sidecar started
	Notes       []Note
	Ranges      []Range
	Keeper      Keeper
	Fence       Fence             // nil unless the spool is replicated
	Process     *identity.Process // nil outside a sidecar
	Logger      *slog.Logger
}

// A Fence keeps the deposed master of a replicated spool from sending. Its methods are called concurrently
// and may wait for the slaves. After an error the batch is not sent.
type Fence interface {
	// AfterClaim is called between opening a broker's cursor and using its fencing token. Without it, a
	// deposed master could take the cursor from its successor.
	AfterClaim() error
	// BeforeSend is called before each request, once the Keeper has returned from saving its note.
	BeforeSend() error
}

// A Ledger holds the delivery state of all sources of one upstream, and the ranges that did not arrive
// exactly once. It outlives senders, which change with the configuration. It is safe for concurrent use.
//
// Lock order: a State's mu, ranges.saving, ranges.mu. Ledger.mu is a leaf.
type Ledger struct {
	o       LedgerOptions
	ranges  rangeLog
	targets targetTable
	tails   Tails
	keeper  orderedKeeper // is o.Keeper
	fencing singleflight.Group

	onLoss       atomic.Pointer[func(Source)]
	firstSettled atomic.Pointer[func(Source, int64, int64) (int64, bool)]
	handovers    atomic.Uint64 // calls of Inherit, which brings positions that no sender has checked
	remembered   atomic.Int64  // outcomes in the memory of all sources

	mu     sync.Mutex
	states map[string][]*stateRecord // by topic; only appended to
}

// NewLedger returns a ledger that continues from the saved state in o.
func NewLedger(o LedgerOptions) *Ledger {
	l := &Ledger{states: map[string][]*stateRecord{}}
	l.tails.wake = wake.NewSignal()
	l.ranges.list = slices.Clone(o.Ranges)
	for _, n := range o.Notes {
		l.targets.restore(&n)
		r := l.addLocked(stateValues{Note: n, savedSent: n.Sent, savedHash: destinationHash(n), inherited: n.Sent})
		l.tails.Join(l.stateLocked(n.Source.Topic, r))
	}
	o.Notes, o.Ranges, o.Logger = nil, nil, cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	l.keeper.Keeper, o.Keeper = o.Keeper, &l.keeper
	l.o = o
	return l
}

// memoryLedger returns the ledger of a sender that was given none. It lasts as long as the sender.
func memoryLedger(log *slog.Logger) *Ledger {
	return NewLedger(LedgerOptions{Edge: "unnamed", Epoch: NewEpoch(), Keeper: noKeeper{}, Logger: log})
}

type noKeeper struct{}

func (noKeeper) Fingerprint(Source, int64) (int64, error) { return 0, ErrGone }
func (noKeeper) KeepNotes([]Note)                         {}
func (noKeeper) KeepRanges([]Range)                       {}

// Notes returns the current note of each source, in no order. It waits for senders that use them.
func (l *Ledger) Notes() []Note {
	var notes []Note
	for s := range l.AllStates() {
		notes = append(notes, s.Snapshot())
	}
	return notes
}

// Note returns the note of one source. ok is false if the source has never been sent.
func (l *Ledger) Note(source Source) (n Note, ok bool) {
	if s := l.Lookup(source); s != nil {
		return s.Snapshot(), true
	}
	return Note{}, false
}

// Snapshot returns the note of an unlocked state.
func (s *State) Snapshot() Note {
	s.Lock()
	defer s.Unlock()
	return s.Note
}

// Lookup returns nil for an unknown source.
func (l *Ledger) Lookup(source Source) *State {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.recordLocked(source); r != nil {
		return l.stateLocked(source.Topic, r)
	}
	return nil
}

// State returns the state of a source, unlocked. A new one begins at offset first.
func (l *Ledger) State(source Source, first int64) *State {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.recordLocked(source)
	if r == nil {
		n := Note{Source: source, Epoch: l.o.Epoch, First: first}
		if source.Track != 0 { // a restored spool may put other messages on this track than the original did
			n.Epoch = NewEpoch()
		}
		r = l.addLocked(stateValues{Note: n})
	}
	return l.stateLocked(source.Topic, r)
}

// SourceName returns the name by which a broker knows the source of a note.
func (l *Ledger) SourceName(n *Note) string {
	return fmt.Sprintf("%s/%s/%s", n.Epoch, cmp.Or(n.Alias, l.o.Upstream), n.Source.Key())
}

// Edge returns the id that forwarded messages carry.
func (l *Ledger) Edge() string { return l.o.Edge }

// OfSidecar reports whether the ledger has a Process. Only a sidecar can have a clone or be part of a ring.
func (l *Ledger) OfSidecar() bool { return l.o.Process != nil }

// Edges returns the id of the edge, and then those that it has had before.
func (l *Ledger) Edges() []string { return append([]string{l.o.Edge}, l.o.FormerEdges...) }

// Tails returns what is known about the ends of the upstream's queues.
func (l *Ledger) Tails() *Tails { return &l.tails }

// Repairs reports whether lost messages are sent again; see OnLoss.
func (l *Ledger) Repairs() bool { return l.onLoss.Load() != nil }

// Handovers counts the calls of Inherit, which brings positions that no driver has checked.
func (l *Ledger) Handovers() uint64 { return l.handovers.Load() }

// AfterClaim calls the method of the ledger's Fence, if it has one.
func (l *Ledger) AfterClaim() error {
	if l.o.Fence == nil {
		return nil
	}
	return l.o.Fence.AfterClaim()
}

// ConfirmMaster is AfterClaim for callers that cannot wait without limit. They share one call of the Fence.
func (l *Ledger) ConfirmMaster(ctx context.Context) error {
	if l.o.Fence == nil {
		return nil
	}
	select {
	case result := <-l.fencing.DoChan("", func() (any, error) { return nil, l.AfterClaim() }):
		return result.Err
	case <-ctx.Done():
		return fmt.Errorf("cannot confirm that this sidecar is still the master: %w", context.Cause(ctx))
	}
}
