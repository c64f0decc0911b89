package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// session is the part of a source's state that is not saved, and belongs to its batches in flight.
type session struct {
	core     uint64  // id of the Core that sent the last batch
	lent     bool    // that Core is a failover upstream's; see Batch.Ledger
	inFlight int32   // batches whose Wait has not returned
	halted   bool    // a batch has failed, so none may continue it
	failed   bool    // a request has failed, so later ones have nothing to acknowledge
	retried  bool    // the last failure was a StaleError, returned as ErrRestart
	retrying bool    // the last request has failed for a transient reason
	memory   *memory // nil unless a failure has left something to remember
	search   *search // nil unless a message has been refused

	tailRecovered bool // see recoverTail

	// For DedupCursor.
	fenced       uint8      // requests in a row that another holder of the cursor has made stale
	verified     bool       // a batch has been verified
	FindsCopies  bool       // the driver looks for what another history of the spool has delivered, or reports it; see Transfer.ForkedAt
	Ticket       int64      // fencing token of the receiver's cursor; 0 if the cursor must be opened
	Next         int64      // where that cursor will be when all requests in flight have been stored
	waitingSince *time.Time // for a receiver that has left the route; nil if not waiting
}

// A Transfer is one batch on its way to a receiver. It implements Pending.
type Transfer struct {
	Batch // without Messages once Start has returned
	State *State
	// Retrying means that the last request of the source has failed for a transient reason.
	Retrying bool
	// Retried means that the batch is the immediate retry after a StaleError. It is valid in Publisher.Explain.
	Retried bool
	// Trial asks that the request, which has one message, be the only one on its connection, and that the connection
	// first stay idle for Idle; see ClosedError.
	Trial bool
	Idle  time.Duration
	// Searching means that the request is kept small to find a refused message.
	Searching bool
	// WireBytes is the size of its requests so far. Only drivers that compress whole requests count it.
	WireBytes int
	// RoundFull means that the batch was shortened because a round trip carries no more, and not to find a refused message.
	RoundFull bool

	core      *Core
	publisher Publisher
	began     time.Time
	attempt   attempt
	slots     []Slot
	next      int // the first message that is neither accepted nor in a request
	requests  []request
	result    Result
	exported  *message.Message // see Export
	stopped   error            // why the messages after the requests were not sent

	caps        Caps  // of the last request
	requestedTo int64 // offset after its messages
	ahead       int   // index of the probe, or 0
	several     bool  // the error may concern any message of the last request
	sharing     bool  // see sharedRepeat
	afterClose  bool  // Core.closed at the start
}

// A request is a Request that has been sent.
type request struct {
	Request
	caps     Caps
	slots    []Slot
	resentTo int64 // earlier messages may have been sent before
}

// Start sends a batch; see Sender.
func (c *Core) Start(ctx context.Context, b Batch) Pending {
	if len(b.Messages) == 0 {
		return Result{}
	}
	ledger := cmp.Or(b.Ledger, c.ledger)
	if !b.Source.Spooled() {
		c.checkInherited(ctx, ledger, b.Source)
	}
	st := ledger.State(b.Source, b.Messages[0].QueueOffset)
	t := &Transfer{
		Batch: b, State: st, core: c, began: time.Now(),
		attempt: attempt(c.ledger.attempts.Add(1)), afterClose: c.closed.Load(), slots: newSlots(b.Messages),
	}
	t.publisher, t.stopped = c.driver.Open(ctx, t), c.loadPartitions(ctx)
	if err := st.starting.LockContext(ctx); err != nil {
		t.stopped = err
	} else {
		defer st.starting.Unlock()
	}
	st.lock()
	defer st.unlock()
	if st.core != c.id {
		st.dropMemory()
		if b.Ledger == nil && !st.lent { // the probes of a preferred upstream must not end a search at its failover upstream
			st.search = nil
		}
		st.core, st.lent, st.Ticket, st.retrying = c.id, b.Ledger != nil, 0, false
	}
	t.proveInherited()
	t.Probe = t.Probe || (st.search.probeIsDue() && !t.MayProbe && !t.Continues)
	if !b.Continues {
		st.halted, st.failed = false, false
	}
	st.inFlight++
	if st.halted {
		t.stopped = ErrAfterFailure
	}
	for t.next < len(t.slots) && t.stopped == nil {
		t.stopped = t.step()
	}
	t.publisher.Close()
	t.Messages, t.exported, st.halted = nil, nil, st.halted || t.stopped != nil
	return t
}

func newSlots(ms []message.Message) []Slot {
	slots := make([]Slot, len(ms))
	for i := range ms {
		slots[i].Offset, slots[i].CopyID, slots[i].fingerprint = ms[i].QueueOffset, ms[i].CopyID, cargo.Fingerprint(&ms[i])
	}
	return slots
}

// step sends some of the remaining messages, or finds that the receiver has them.
func (t *Transfer) step() error {
	st, ms := t.State, t.Messages[t.next:]
	if err := st.pendingLoss(); err != nil {
		return err
	}
	caps, err := t.publisher.Connect(ms)
	if err != nil {
		return err
	}
	if caps.Dedup == DedupNone {
		st.Site, st.Landed, st.Ticket = Site{}, 0, 0
	}
	st.recoverTail(t.core.questions.Queued)
	st.applyPartitionLoss()
	if err := st.pendingLoss(); err != nil {
		return err
	}
	switch n, err := st.countShared(ms); {
	case err != nil:
		return err
	case n > 0 && caps.Dedup == DedupCursor:
		t.skip(n)
		return nil
	}
	switch same, err := st.verify(ms); {
	case err != nil:
		return err
	case same:
		st.verified = true
	case caps.Dedup == DedupCursor:
		return t.fork(ms)
	default:
		st.renew(ms[0].QueueOffset, CauseNewEpoch)
	}
	if caps.Dedup == DedupCursor {
		if st.Ticket == 0 { // a new epoch has begun; the next step opens its cursor
			return nil
		}
		if n := countBelow(ms, st.Acked); n > 0 {
			t.skip(n)
			return nil
		}
	}
	return t.send(ms, request{caps: caps, slots: t.slots[t.next:]})
}

// skip accepts the next n messages, which the receiver has.
func (t *Transfer) skip(n int) {
	Mark(t.slots[t.next:][:n], Duplicate)
	t.accept(t.slots[t.next:][:n])
	t.prove(0)
	t.next += n
}

// send makes one request.
func (t *Transfer) send(ms []message.Message, r request) (err error) {
	st := t.State
	if r.caps.Dedup != DedupCursor {
		r.resentTo = st.ResentTo()
		st.recall(r.slots, r.caps.Generation, r.resentTo)
	}
	end, then := t.choose(ms, &r)
	if end == 0 {
		return then
	}
	ms, slots := ms[t.ahead:end], r.slots[t.ahead:end]
	t.Retrying, st.retrying = st.retrying && !t.Probe && !t.sharing, false
	if r.Request, err = t.publisher.Prepare(ms, slots); err != nil {
		return err
	}
	if i := slices.IndexFunc(slots, Slot.inDoubt); i >= 0 && r.caps.Dedup == DedupNone {
		st.ReportDuplicates(slots[i].Offset, CauseUnanswered)
	}
	if err := st.announce(ms); err != nil {
		return err
	}
	if r.caps.Unlocked {
		st.unlock()
	}
	if t.Sending != nil && slices.ContainsFunc(slots, func(s Slot) bool { return !s.Remembered }) { // else there is no round trip to time
		t.Sending()
	}
	n, err := r.Send()
	if r.caps.Unlocked {
		st.lock()
	}
	r.slots, t.requestedTo, err = r.slots[:t.ahead+n], slots[max(n-1, 0)].Offset+1, cmp.Or(err, then)
	if r.caps.Pipelined {
		t.requests, t.next = append(t.requests, r), t.next+n
		return err
	}
	accepted, cause := t.settle(&r)
	t.next += accepted
	Mark(r.slots[accepted:], Unsent)
	err = cmp.Or(cause, err)
	itemized := r.caps.Probes && cause != nil
	t.several = n > 1 && isRefusal(err) && !itemized
	if t.several && RetryAfter(err) == 0 {
		st.searching().to = t.requestedTo
		return nil
	}
	if err == nil && r.caps.Rounds && t.MayShorten && !slots[0].Remembered {
		t.slots, t.RoundFull = t.slots[:t.next], n < len(slots)
	}
	return err
}

// choose limits the next request to ms[t.ahead:end]. A non-nil then ends the batch after it.
func (t *Transfer) choose(ms []message.Message, r *request) (end int, then error) {
	s := t.State.search
	t.caps, t.Searching = r.caps, s.narrows(ms[0].QueueOffset)
	if t.Probe {
		t.ahead, then = t.chooseProbe(ms, r.slots)
		if t.ahead == 0 {
			return 0, then
		}
		t.Trial = true // so that a close is known to concern it
		return t.ahead + 1, then
	}
	if rejection := t.repeatRejection(&ms[0]); rejection != nil {
		return 0, rejection
	}
	end = s.limit(ms)
	t.Trial = s != nil && end == 1 && ms[0].QueueOffset < min(s.to, s.closedTo)
	if t.Trial {
		t.Idle = s.idle
	} else if end == 1 {
		end = t.sharedRepeat(r.slots)
		t.sharing = end > 1
	}
	if end < len(ms) && r.caps.Pipelined {
		return end, fmt.Errorf("%w: a part of it was sent to find a refused message", ErrRestart)
	}
	return end, nil
}

// Len returns the number of messages in the batch. Start may have shortened it, and the rest then begins the next one.
func (t *Transfer) Len() int { return len(t.slots) }

// Partial reports whether Start has left messages unsent.
func (t *Transfer) Partial() bool { return t.stopped != nil }

// Pipelining reports whether requests of the source may be in flight, which opening its cursor would fence.
func (t *Transfer) Pipelining() bool {
	return len(t.requests) > 0 || t.State.inFlight > 1 && t.State.Ticket != 0
}

// AwaitsResponses reports whether Start has left requests in flight.
func (t *Transfer) AwaitsResponses() bool { return len(t.requests) > 0 }

// Wait returns the result of the batch; see Pending.
func (t *Transfer) Wait() Result {
	st := t.State
	st.lock()
	superseded := st.failed
	var err error
	for i := range t.requests {
		r := &t.requests[i]
		st.unlock()
		r.Wait()
		st.lock()
		if accepted, cause := t.settle(r); accepted < len(r.slots) && !st.failed {
			err = cmp.Or(cause, t.stopped, ErrAfterFailure)
			st.retrying = Rejection(err) == nil && !errors.Is(err, ErrRestart)
			st.fail()
		}
	}
	if err == nil && !superseded && t.result.Accepted < len(t.slots) {
		err = t.stopped
		st.fail()
	}
	t.Retried = st.retried
	if err == nil && !superseded {
		st.retried = false
	}
	st.inFlight--
	if st.inFlight == 0 {
		st.trimMemory()
	}
	st.unlock()
	if superseded {
		return Result{Err: ErrAfterFailure}
	}
	if err != nil {
		t.result.Err = t.classify(t.publisher.Explain(err))
	}
	return t.result
}

// fail ends the source's pipeline. The next ticket fences the requests that are still in the network.
func (s *State) fail() { s.halted, s.failed, s.Ticket = true, true, 0 }

// classify returns a driver's error as a rejection, or wrapped in ErrRestart or ErrUnavailable.
func (t *Transfer) classify(err error) error {
	t.State.lock()
	err = t.judge(err)
	_, stale := errors.AsType[*StaleError](err)
	retry := stale && !t.Retried && RetryAfter(err) == 0
	t.State.retried = retry
	if errors.Is(err, ErrFenced) {
		t.State.fenced++
	}
	t.State.unlock()
	switch rejected := Rejection(err); {
	case rejected != nil:
		if rejected.NotBefore.IsZero() {
			t.core.rejected.Add(1)
		}
		return rejected
	case errors.Is(err, ErrRestart), errors.Is(err, ErrUnavailable):
		return err
	case retry:
		return fmt.Errorf("%w: %w", ErrRestart, err)
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}
