package upstream

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
)

// LedgerOptions configure a Ledger and hold the state that its Keeper has saved.
type LedgerOptions struct {
	Edge     string // see cargo.CheckEdge
	Epoch    string // of the spool
	Upstream string // its name; two upstreams that lead to one broker have separate cursors there
	Notes    []Note
	Ranges   []Range
	Keeper   Keeper
	Fence    Fence // nil unless the spool is replicated
	Logger   *slog.Logger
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
// Lock order: unsaved.saving, a deliveryState's mu, ranges.saving, ranges.mu. Ledger.mu is a leaf.
type Ledger struct {
	o       LedgerOptions
	ranges  rangeLog
	targets targetTable
	tails   tailTable
	unsaved unsavedPositions
	keeper  orderedKeeper // is o.Keeper

	onLoss       atomic.Pointer[func(Source)]
	firstSettled atomic.Pointer[func(Source, int64, int64) (int64, bool)]
	handovers    atomic.Uint64 // calls of Inherit, which brings positions that no sender has checked

	mu     sync.Mutex
	states map[string][]*stateRecord // by topic; only appended to
}

// NewLedger returns a ledger that continues from the saved state in o.
func NewLedger(o LedgerOptions) *Ledger {
	l := &Ledger{states: map[string][]*stateRecord{}}
	l.ranges.list = slices.Clone(o.Ranges)
	for _, n := range o.Notes {
		l.targets.restore(&n)
		r := l.addLocked(stateValues{Note: n, savedSent: n.Sent, savedHash: destinationHash(n), inherited: n.Sent})
		l.tails.join(l.stateLocked(n.Source.Topic, r))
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
func (noKeeper) KeepNote(Note)                            {}
func (noKeeper) KeepRanges([]Range)                       {}

// Notes returns the current note of each source, in no order. It waits for senders that use them.
func (l *Ledger) Notes() []Note {
	var notes []Note
	for s := range l.allStates() {
		notes = append(notes, s.note())
	}
	return notes
}

// Note returns the note of one source. ok is false if the source has never been sent.
func (l *Ledger) Note(source Source) (n Note, ok bool) {
	if s := l.lookup(source); s != nil {
		return s.note(), true
	}
	return Note{}, false
}

func (s *deliveryState) note() Note {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Note
}

// lookup returns nil for an unknown source.
func (l *Ledger) lookup(source Source) *deliveryState {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.recordLocked(source); r != nil {
		return l.stateLocked(source.Topic, r)
	}
	return nil
}

// state returns the state of a source, unlocked. A new one begins at offset first.
func (l *Ledger) state(source Source, first int64) *deliveryState {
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

// sourceName returns the name by which a broker knows the source of a note.
func (l *Ledger) sourceName(n *Note) string {
	return fmt.Sprintf("%s/%s/%s", n.Epoch, cmp.Or(n.Alias, l.o.Upstream), n.Source.Key())
}
