package forward

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"sort"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// State tracks the sent and acknowledged offsets of one source. There is one for each local
// queue, so it must stay small. Its fields and methods need its lock, which may be held across network calls.
//
//	First ── acknowledged ── Acked ── unknown outcome ── Sent ── in flight or unsent ── savedSent
type State struct {
	// starting is held by Core.Start, and while a pass reads the cursor of the idle source. It comes before mu.
	starting longlock.Mutex

	mu     longlock.Mutex
	ledger *Ledger
	record *record
	packed stateValues // the record's content
	kept   positions   // of the note that was last staged
	stateValues
}

// positions are the fields of a note that say where the upstream has stored the acknowledged messages.
type positions struct {
	stream, offsets, former string
	ackedBelow, shortEnd    int64
	proven                  int64
}

func (n *Note) positions() positions {
	return positions{n.Stream, n.Offsets, n.Former.Offsets, n.AckedBelow, n.ShortEnd, n.Proven}
}

// lock waits for the state.
func (s *State) lock() { s.mu.Lock() }

// tryLock locks the state if it is free.
func (s *State) tryLock() bool { return s.mu.TryLock() }

// unlock packs the state if it has changed, and leaves new positions for Ledger.SavePositions.
//
// It always takes the table's lock. Drivers keep values of their own under the state's lock, and the next holder may lock
// another State, rebuilt after this one has been collected. Only the table's lock orders the two.
func (s *State) unlock() {
	table := s.ledger.table
	if s.positions() != s.kept {
		table.stageNote(s, false)
	}
	changed := s.stateValues != s.packed
	table.mu.Lock()
	if s.Site.Store != s.packed.Site.Store {
		s.ledger.section.stores[s.Site.Store] = true
	}
	if changed {
		s.packed, s.record.current = s.stateValues, s.record.current.with(s.stateValues)
	}
	table.mu.Unlock()
	s.mu.Unlock()
}

// InFlight returns the number of batches whose Wait has not returned.
func (s *State) InFlight() int { return int(s.inFlight) }

// SentBound returns an offset from which no message has been sent, not even by a batch in flight.
func (s *State) SentBound() int64 { return max(s.savedSent, s.Sent) }

// SaveBeforeSend has the note saved before the next request.
func (s *State) SaveBeforeSend() { s.savedHash = 0 }

// stateValues are the contents of a State. A change that is made without the lock can be lost; see record.
type stateValues struct {
	Note

	savedSent int64 // Sent in the saved note
	savedHash int64 // of the other fields that must be saved before a send; see announce

	inherited    int64 // Sent when the process started
	reportedFrom int64 // possible duplicates from here to reportedTo have already been reported
	reportedTo   int64
	since        Stamp // see Doubt

	session
}

// The saved note overstates Sent, so that it is seldom written: by this many batches like the
// current one, and by at least this many offsets.
const (
	batchesAhead = 32
	offsetsAhead = 1024
)

var noteSeed = maphash.MakeSeed()

// destinationHash covers the fields of a note that say where and under which name messages go.
func destinationHash(n Note) int64 {
	n.Site.Boot = 0
	return int64(maphash.Comparable(noteSeed, Note{Epoch: n.Epoch, Alias: n.Alias, Site: n.Site, Target: n.Target, Keyed: n.Keyed, ForkedAt: n.ForkedAt}))
}

// announce makes durable that ms may have been sent, and where. It is called before they are.
// After an error they must not be sent.
func (s *State) announce(ms []message.Message) error {
	if end := offsetAfter(ms); end > s.savedSent || s.savedHash != destinationHash(s.Note) {
		if s.Source.Spooled() {
			end += max(offsetsAhead, batchesAhead*int64(len(ms)))
		}
		s.save(end)
	}
	if fence := s.ledger.o.Fence; fence != nil {
		return fence.BeforeSend()
	}
	return nil
}

// save makes the note durable, with Sent raised to at least sent.
func (s *State) save(sent int64) {
	s.stage(sent)
	s.ledger.table.flush()
}

// stage is save without the wait. The caller flushes the table before the source sends again.
func (s *State) stage(sent int64) {
	s.savedSent, s.savedHash = max(s.Sent, sent), destinationHash(s.Note)
	s.ledger.table.stageNote(s, true)
}

// acknowledgeTo records that the messages before end are upstream. fingerprint is that of the last.
func (s *State) acknowledgeTo(end, fingerprint int64) {
	s.AckedBelow = 0
	if end >= s.LateTo {
		s.LateTo = 0
	}
	if end > s.Acked {
		s.Acked, s.Fingerprint, s.Sent = end, fingerprint, max(s.Sent, end)
	}
}

// pendingLoss returns ErrRestart while the caller has yet to handle a loss.
func (s *State) pendingLoss() error {
	if s.LostTo > 0 {
		return fmt.Errorf("%w: the upstream has lost messages from offset %d", ErrRestart, s.LostFrom)
	}
	return nil
}

// verify reports whether those of ms below Acked are the acknowledged messages, and not others at the same offsets.
func (s *State) verify(ms []message.Message) (bool, error) {
	first := ms[0].QueueOffset
	if s.Acked <= first {
		s.First = min(s.First, first)
		return true, nil
	}
	same, err := s.has(ms, s.Acked-1, s.Fingerprint)
	return same && first >= s.First, err
}

// has reports whether the message at an offset, in ms or in the spool, is the one with a fingerprint.
func (s *State) has(ms []message.Message, offset, fingerprint int64) (bool, error) {
	found, err := s.fingerprintAt(ms, offset)
	if errors.Is(err, ErrDeleted) { // so are ms, which precede it
		return false, fmt.Errorf("%w: the spool has dropped the batch since it was read", ErrRestart)
	}
	if err != nil && !errors.Is(err, ErrGone) {
		return false, fmt.Errorf("cannot verify upstream offset %d against the spool: %w", offset, err)
	}
	return err == nil && found == fingerprint, nil
}

// fingerprintAt returns the fingerprint of the message at offset, from ms or from the spool.
func (s *State) fingerprintAt(ms []message.Message, offset int64) (int64, error) {
	if i := countBelow(ms, offset); i < len(ms) && ms[i].QueueOffset == offset {
		return cargo.Fingerprint(&ms[i]), nil
	}
	return s.ledger.spooledFingerprint(s.Source, offset)
}

// renew begins a new epoch at first, in which the upstream recognizes no message. The upstream
// queue stays the same.
func (s *State) renew(first int64, cause Cause) {
	if cause == CauseNewEpoch && s.FindsCopies {
		s.NoteFork()
	} else {
		s.ledger.Report(s.Source, first, max(s.Acked, s.Sent), cause)
	}
	if s.First < first {
		s.Parent = s.ledger.SourceName(&s.Note)
	}
	s.Note = Note{
		Source: s.Source, Epoch: NewEpoch(), Renewed: true, First: first, Parent: s.Parent,
		Target: s.Target, Keyed: s.Keyed, Proven: s.Proven, ForkedAt: s.ForkedAt,
	}
	s.inherited, s.reportedTo, s.since, s.Ticket = 0, 0, Stamp{}, 0
}

// ReportDuplicates reports, once, that the messages sent from an offset on go again to a receiver that
// will not recognize them.
func (s *State) ReportDuplicates(from int64, cause Cause) {
	to := s.unreportedTo(cause)
	if from >= to && to < s.Sent { // a probe, which must not make the last report forgotten
		return
	}
	if from < s.reportedFrom || from > s.reportedTo || s.reportedTo == 0 { // outside the last report
		s.reportedFrom, s.reportedTo = from, 0
	}
	from = max(from, s.reportedTo)
	if from < s.inherited && cause != CauseRerouted && cause != CauseFailover {
		cause = CauseRestart
	}
	s.ledger.Report(s.Source, from, to, cause)
	s.reportedTo = max(s.reportedTo, to)
}

// lose records that the upstream no longer has the messages from an offset on, and moves Acked back.
// If the ledger has a loss handler, sends fail until the handler has called Ledger.Resend.
func (s *State) lose(from int64) {
	from, to := max(from, s.First), max(s.Acked, s.Sent)
	if from >= to {
		return
	}
	s.SharedTo = 0
	s.forgetOutcomes()
	if s.memory != nil {
		s.memory.skipped = nil
	}
	if s.Acked > from {
		s.Acked, s.Fingerprint = from, 0
	}
	handler := s.ledger.onLoss.Load()
	if handler == nil {
		s.ledger.Report(s.Source, from, to, CauseUpstreamLost)
		return
	}
	s.awaitResend(from, to, *handler)
}

// awaitResend durably records a loss and tells the handler.
func (s *State) awaitResend(from, to int64, handler func(Source)) {
	if s.LostTo > 0 {
		from, to = min(from, s.LostFrom), max(to, s.LostTo)
	}
	s.LostFrom, s.LostTo, s.SharedTo = from, to, 0
	s.save(s.savedSent)
	handler(s.Source)
}

// ackedBound returns an offset from which the note lacks no acknowledgement of an earlier process.
func (s *State) ackedBound() int64 { return min(s.inherited, cmp.Or(s.AckedBelow, math.MaxInt64)-1) }

// firstSettled returns the first offset from an offset on that was acknowledged before a crash, although
// the saved note does not say so. found is false if there is none, or the process has stopped cleanly.
func (s *State) firstSettled(from int64) (offset int64, found bool) {
	if ask := s.ledger.firstSettled.Load(); ask != nil && from < s.ackedBound() {
		return (*ask)(s.Source, from, s.ackedBound())
	}
	return 0, false
}

// countBelow returns the number of messages in ms with a smaller offset.
func countBelow(ms []message.Message, offset int64) int {
	return sort.Search(len(ms), func(i int) bool { return ms[i].QueueOffset >= offset })
}

// offsetAfter returns the offset after the last of ms.
func offsetAfter(ms []message.Message) int64 { return ms[len(ms)-1].QueueOffset + 1 }
