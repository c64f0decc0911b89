package forward

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"golang.org/x/sync/singleflight"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/segment"
)

// LedgerOptions configure a Ledger.
type LedgerOptions struct {
	Edge        string            // see cargo.CheckEdge
	EdgePrefix  string            // a broker's name, which with a hyphen begins the id of each store that it has had; may be empty
	FormerEdges []string          // ids that the edge has had before
	Epoch       string            // of the spool
	Upstream    string            // its name; two upstreams that lead to one broker have separate cursors there
	Opened      int64             // the end of the spool's log when the sidecar started
	Fence       Fence             // nil unless the spool is replicated
	Process     *identity.Process // nil outside a sidecar
	FS          segment.FS        // with DriverDir, where drivers save their own state; nil: nowhere
	DriverDir   string
	Logger      *slog.Logger
	// Fingerprint returns cargo.Fingerprint of the message at an offset. Any error but ErrGone is transient.
	Fingerprint func(source Source, offset int64) (int64, error)

	// For a ledger without a shared Table: its Keeper, if it is saved at all, and the state that this has saved.
	Keeper Keeper
	Notes  []Note
	Ranges []Range
}

// A Fence keeps the deposed master of a replicated spool from sending. Its methods are called concurrently
// and may wait for the slaves. After an error the batch is not sent.
type Fence interface {
	// AfterClaim is called between opening a broker's cursor and using its fencing token. Without it, a
	// deposed master could take the cursor from its successor.
	AfterClaim() error
	// BeforeSend is called before each request, once the save of its note has succeeded or failed.
	BeforeSend() error
}

// A Ledger holds the delivery state of all sources of one upstream, and the ranges that did not arrive
// exactly once. It outlives senders, which change with the configuration. It is safe for concurrent use.
//
// Lock order: a State's mu, Table.mu.
type Ledger struct {
	// DriverState is what the Kafka driver leaves in memory for its successor after a reload.
	DriverState atomic.Value

	o        LedgerOptions
	table    *Table
	section  *section // guarded by table.mu
	targets  targetTable
	tails    Tails
	shared   sharedValues
	fencing  singleflight.Group
	proofs   sync.Map      // for each scope, its *evidence
	attempts atomic.Uint64 // the last attempt

	onLoss       atomic.Pointer[func(Source)]
	firstSettled atomic.Pointer[func(Source, int64, int64) (int64, bool)]
	offsetOf     atomic.Pointer[func(Source, int64) (int64, bool)]
	local        atomic.Pointer[Local]
	handovers    atomic.Uint64 // calls of Inherit, which brings positions that no sender has checked
	servedBy     atomic.Uint64 // id of the Core that has delivered the last message
	forkedAt     atomic.Int64  // the latest Note.ForkedAt
	remembered   atomic.Int64  // outcomes in the memory of all sources
}

// NewLedger returns the ledger of o.Upstream. It must be called only once for a name.
func (t *Table) NewLedger(o LedgerOptions) *Ledger {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	l := &Ledger{o: o, table: t, section: t.section(o.Upstream), shared: sharedValues{byKind: map[string]any{}}}
	l.tails.init()
	for s := range l.allStates() {
		l.targets.restore(&s.Note)
		l.tails.join(s)
		l.restoreProof(&s.Note)
		l.restoreFork(&s.Note)
	}
	return l
}

// memoryLedger returns the ledger of a sender that was given none. It lasts as long as the sender.
func memoryLedger(log *slog.Logger) *Ledger {
	return NewLedger(LedgerOptions{Edge: "unnamed", Epoch: NewEpoch(), Logger: log})
}

// Notes returns the current note of each source, in no order. It waits for senders that use them.
func (l *Ledger) Notes() []Note {
	var notes []Note
	for s := range l.allStates() {
		notes = append(notes, s.snapshot())
	}
	return notes
}

// Note returns the note of one source. ok is false if the source has never been sent.
func (l *Ledger) Note(source Source) (n Note, ok bool) {
	if s := l.lookup(source); s != nil {
		return s.snapshot(), true
	}
	return Note{}, false
}

// UnsentFrom returns the offset from which no message of a source can have reached the upstream. It does not count batches in flight.
func (l *Ledger) UnsentFrom(source Source) int64 {
	n, _ := l.Note(source)
	return max(n.Acked, n.Sent, n.LateTo, n.LostTo, n.ReplayedTo, DecodePosition(n.Stream).Published)
}

// snapshot returns the note of an unlocked state.
func (s *State) snapshot() Note {
	s.lock()
	defer s.unlock()
	return s.Note
}

// lookup returns nil for an unknown source.
func (l *Ledger) lookup(source Source) *State {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	if r := l.section.find(source); r != nil {
		return l.stateLocked(source.Topic, r)
	}
	return nil
}

// State returns the state of a source, unlocked. A new one begins at offset first.
func (l *Ledger) State(source Source, first int64) *State {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	r := l.section.find(source)
	if r == nil {
		n := Note{Source: source, Epoch: l.o.Epoch, First: first}
		if source.Track != 0 { // a restored spool may put other messages on this track than the original did
			n.Epoch = NewEpoch()
		}
		r = l.section.set(stateValues{Note: n})
	}
	return l.stateLocked(source.Topic, r)
}

// stateLocked returns the one State of a record.
func (l *Ledger) stateLocked(topic string, r *record) *State {
	s := r.live.Value()
	if s == nil {
		s = &State{ledger: l, stateValues: r.current.unpack(topic)}
		s.record, s.packed, s.kept = r, s.stateValues, s.positions()
		r.live = weak.Make(s)
	}
	return s
}

// allStates yields the state of each source, unlocked and in no order.
func (l *Ledger) allStates() iter.Seq[*State] {
	return func(yield func(*State) bool) {
		l.table.mu.Lock()
		topics := maps.Clone(l.section.records)
		l.table.mu.Unlock()
		for topic, records := range topics {
			for _, r := range records {
				l.table.mu.Lock()
				s := l.stateLocked(topic, r)
				l.table.mu.Unlock()
				if !yield(s) {
					return
				}
			}
		}
	}
}

// StageExact leaves for the next save each note that differs from the saved one, without overstating Sent.
// No batch may be in flight.
func (l *Ledger) StageExact() {
	for s := range l.allStates() {
		s.lock()
		l.table.mu.Lock()
		staged := s.record.staged
		l.table.mu.Unlock()
		if staged != (packed{}) && staged.unpack(s.Source.Topic).Note != s.Note {
			s.stage(0)
		}
		s.unlock()
	}
}

// SavePositions calls the method of the ledger's Table.
func (l *Ledger) SavePositions() { l.table.SavePositions() }

const (
	// SavePositionInterval bounds the age of the saved positions if no cursor is saved.
	SavePositionInterval = 10 * time.Second
	// cutRetry is the wait for a locked source that has a cut.
	cutRetry = 250 * time.Millisecond
)

// keepPositions applies the cuts of idle sources and saves the positions, until ctx ends.
func (l *Ledger) keepPositions(ctx context.Context) {
	timer := time.NewTimer(wake.Until(SavePositionInterval))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-l.tails.wake:
		}
		if l.applyIdleCuts() {
			timer.Reset(cutRetry)
		} else {
			timer.Reset(wake.Until(SavePositionInterval))
		}
		l.SavePositions()
	}
}

// SourceName returns the name by which a broker knows the source of a note.
func (l *Ledger) SourceName(n *Note) string { return sourceName(l.o.Upstream, n) }

func sourceName(upstream string, n *Note) string {
	return fmt.Sprintf("%s/%s/%s", n.Epoch, cmp.Or(n.Alias, upstream), n.Source.Key())
}

// Name identifies the upstream of this spool, in each process that runs it.
func (l *Ledger) Name() string { return l.o.Edge + "/" + l.o.Epoch + "/" + l.o.Upstream }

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
