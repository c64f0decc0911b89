package upstream

import (
	"log/slog"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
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
// No batch of a source may be in flight during a call that changes its state.
type Ledger forward.Ledger

func (l *Ledger) core() *forward.Ledger { return (*forward.Ledger)(l) }

// NewLedger returns a ledger that continues from the saved state in o.
func NewLedger(o LedgerOptions) *Ledger {
	return (*Ledger)(forward.NewLedger(forward.LedgerOptions{
		Edge: o.Edge, Epoch: o.Epoch, Upstream: o.Upstream, Notes: convertAll(o.Notes, Note.core), Ranges: convertAll(o.Ranges, Range.core),
		Keeper: keeperAdapter{o.Keeper}, Fence: o.Fence, Logger: o.Logger,
	}))
}

// keeperAdapter makes a forward.Keeper of a user's Keeper.
type keeperAdapter struct{ keeper Keeper }

func (k keeperAdapter) Fingerprint(source forward.Source, offset int64) (int64, error) {
	return k.keeper.Fingerprint(Source(source), offset)
}

func (k keeperAdapter) KeepRanges(all []forward.Range) {
	k.keeper.KeepRanges(convertAll(all, publicRange))
}

func (k keeperAdapter) KeepNotes(notes []forward.Note) {
	if bulk, ok := k.keeper.(interface{ KeepNotes([]Note) }); ok && len(notes) > 1 {
		bulk.KeepNotes(convertAll(notes, publicNote))
		return
	}
	for _, n := range notes {
		k.keeper.KeepNote(publicNote(n))
	}
}

// Notes returns the current note of each source, in no order. It waits for senders that use them.
func (l *Ledger) Notes() []Note {
	return convertAll(l.core().Notes(), publicNote)
}

// Note returns the note of one source. ok is false if the source has never been sent.
func (l *Ledger) Note(source Source) (n Note, ok bool) {
	found, ok := l.core().Note(forward.Source(source))
	return publicNote(found), ok
}

// Dismiss marks all unresolved ranges as resolved, and returns the number of messages in them.
func (l *Ledger) Dismiss() (messages int64) { return l.core().Dismiss() }

// SavePositions makes durable where the upstream has stored the messages acknowledged so far. It must be
// called before a cursor that has passed them becomes durable, or a crash can hide their loss.
func (l *Ledger) SavePositions() { l.core().SavePositions() }

// OnLoss sets the handler that is told when the upstream has lost acknowledged messages of a source,
// and calls it for losses that are still unhandled. The handler must not block or call the ledger.
// Batches of the source then fail with ErrRestart until Resend is called. Without a handler, a loss
// is only reported.
func (l *Ledger) OnLoss(handler func(Source)) {
	l.core().OnLoss(func(s forward.Source) { handler(Source(s)) })
}

// UseHistory gives the ledger a way to find losses that its notes are too old to show, as they are after a
// crash. firstSettled returns the first offset in [from, to) that the caller has passed as acknowledged for
// the source. It may ask the ledgers about other sources only.
func (l *Ledger) UseHistory(firstSettled func(source Source, from, to int64) (offset int64, found bool)) {
	l.core().UseHistory(func(s forward.Source, from, to int64) (int64, bool) { return firstSettled(Source(s), from, to) })
}

// UseCount is like UseHistory, for brokers that take plain sends. countSettled returns the number of messages
// in [from, to) that the caller has passed as acknowledged for the source, and for which counts is true.
func (l *Ledger) UseCount(countSettled func(source Source, from, to int64, counts func(*message.Message) bool) int64) {
	l.core().UseCount(func(s forward.Source, from, to int64, counts func(*message.Message) bool) int64 {
		return countSettled(Source(s), from, to, counts)
	})
}

// Resend records that the caller has durably gone back to offset from to repair a loss. Lost messages
// before from are reported as unresolved.
func (l *Ledger) Resend(source Source, from int64) { l.core().Resend(forward.Source(source), from) }

// Replay records that the caller has durably gone back to offset from, and that the upstream must not
// discard what follows as duplicates. It resolves the ranges that the replay covers.
func (l *Ledger) Replay(source Source, from int64) { l.core().Replay(forward.Source(source), from) }

// Repeat records that the messages of a source go again from an offset on, as part of another source. It
// reports them as duplicates and resolves the ranges that they cover.
func (l *Ledger) Repeat(source Source, from int64) { l.core().Repeat(forward.Source(source), from) }

// Divert records that the messages of a source go to another upstream from an offset on. Those that
// this upstream may have received already are reported.
func (l *Ledger) Divert(source Source, from int64) { l.core().Divert(forward.Source(source), from) }

// Rewinding records that the caller is about to go back from offset to. It reports the messages after from that it
// had passed without sending them as part of this source: another upstream may have them.
func (l *Ledger) Rewinding(source Source, from, to int64) {
	l.core().Rewinding(forward.Source(source), from, to)
}

// Inherit durably copies the state of the chosen sources, with their ranges, from the ledger of
// the upstream that this one replaces. A broker then continues their cursors under the old name.
func (l *Ledger) Inherit(old *Ledger, chosen func(Source) bool) {
	l.core().Inherit(old.core(), func(s forward.Source) bool { return chosen(Source(s)) })
}

// Retire durably resets the chosen sources after another ledger has inherited them. If the name is
// used again, it gets cursors of its own.
func (l *Ledger) Retire(chosen func(Source) bool) {
	l.core().Retire(func(s forward.Source) bool { return chosen(Source(s)) })
}
