package upstream

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

var errSuperseded = fmt.Errorf("%w: the stream may have lost messages since it was published", ErrRestart)

// Wait returns the result of the batch, and records it in the source's delivery state.
func (p *publication) Wait() Result {
	if p.last != nil {
		p.c.await(p.ctx, p.last)
	}
	// These steps use the network, and must not hold the state's lock: an inspection takes it.
	var lossErr error
	if p.c.suspectsLoss() {
		lossErr = p.s.inspect(p.ctx, p.c)
	}
	duplicates, interrupted := p.checkDuplicates()
	var window time.Duration
	if slices.ContainsFunc(p.slots, slot.mayBeSecondCopy) {
		window = p.s.duplicateWindow(p.ctx, p.c, p.subject)
	}

	p.state.mu.Lock()
	if lossErr == nil && p.s.generation.Load() != p.generation {
		lossErr = errSuperseded
	}
	r := p.settle(lossErr, duplicates, interrupted, window)
	p.state.mu.Unlock()

	p.s.stored.Add(uint64(r.Accepted))
	for i := range p.slots[:r.Accepted] {
		if p.slots[i].outcome == storedBefore {
			p.s.duplicates.Add(1)
			if p.copies != nil {
				p.s.o.OnDuplicate(p.upstreamTopic, p.queue, &p.copies[i])
			}
		}
	}
	return r
}

// mayBeSecondCopy reports whether this attempt may have stored a message that an earlier one stored.
func (s slot) mayBeSecondCopy() bool {
	return !s.firstCopy && !s.remembered && (s.outcome == storedNew || s.outcome == unanswered)
}

// settle updates the locked state. lossErr, if set, says why no acknowledgement can be trusted.
// duplicates and interrupted are the results of checkDuplicates.
func (p *publication) settle(lossErr error, duplicates []duplicate, interrupted error, window time.Duration) Result {
	state, source, chain := p.state, p.source, p.chain
	position := decodePosition(state.Stream)
	collided := p.refuseCollisions(&position, duplicates, interrupted)
	if lossErr != nil {
		for i := range p.slots {
			if s := &p.slots[i]; s.stored() {
				s.outcome, s.err = unanswered, lossErr
			}
		}
	}
	p.trackSent(&position, window)

	accepted := 0
	for !chain.broken && accepted < len(p.slots) && p.slots[accepted].stored() {
		accepted++
	}
	if accepted > 0 {
		p.accept(&position, p.slots[:accepted])
	}
	p.s.setPosition(state, &position)
	if collided { // the new ids must be durable before they are used
		state.save(state.savedSent)
	}

	r := Result{Accepted: accepted}
	if accepted < len(p.slots) {
		r.Err = p.fail(accepted)
	}
	if chain.unsettled--; chain.unsettled == 0 && source.chain == chain {
		p.release(&position)
	}
	return r
}

// trackSent moves Sent past the messages that may be stored, and reports those that may be stored
// twice because the stream no longer remembered their ids.
func (p *publication) trackSent(position *streamPosition, window time.Duration) {
	state := p.state
	again, end := 0, state.Sent
	for i := range p.slots {
		s := &p.slots[i]
		if s.outcome != unsent && s.offset < state.Sent && !s.firstCopy && !s.remembered {
			again++
		}
		if s.outcome == unanswered || s.stored() {
			end = s.offset + 1
		}
	}
	p.s.resent.Add(uint64(again))
	if i := slices.IndexFunc(p.slots, slot.mayBeSecondCopy); i >= 0 && p.slots[i].offset < state.Sent {
		from := p.slots[i].offset
		// Some of the messages from here on were published with a bare id and now have a qualified one.
		idChanged := max(from, p.ids.qualifiedFrom) < position.bareSent
		switch {
		case i > 0 && p.slots[i-1].outcome == storedBefore && !p.slots[i-1].remembered && p.slots[i].outcome == storedNew && !idChanged:
			// The stream remembers an older message, and thus all later ones that it has.
			position.published = max(position.published, state.Sent)
			state.Sent, state.inherited, state.since = from, 0, p.began
		case from < state.inherited, time.Since(state.since) >= window, idChanged:
			state.reportDuplicates(from, CauseWindow)
		}
	}
	if state.Sent <= p.slots[0].offset && !p.chain.broken {
		state.since = p.began
	}
	if state.Sent = max(state.Sent, end); state.LostTo > 0 { // Resend will lower Sent
		position.published = max(position.published, state.Sent)
	}
}

// accept records the leading messages that are stored.
func (p *publication) accept(position *streamPosition, slots []slot) {
	state, last := p.state, &slots[len(slots)-1]
	state.acknowledgeTo(last.offset+1, last.fingerprint)
	p.source.wrongStream = false
	for i := 0; i < len(slots) && len(p.source.outcomes) > 0; i++ {
		p.s.sources.forget(p.source, slots[i].offset)
	}
	if p.s.o.Stream != "" {
		if position.destination != p.s.identity(p.s.Destination()) {
			p.beginPosition(position, slots[0].offset)
		}
		position.advance(slots)
	}
	// Strict order lets messages of different keys pass each other.
	if from, found := p.source.order.check(slots); found && p.mode != OrderStrict {
		p.source.order.reportedTo = max(state.Sent, p.resentTo)
		p.s.ledger.report(state.Source, from, p.source.order.reportedTo, CauseReordered)
	}
}

// fail remembers the outcomes from slot i on, so that a retry does not publish a message whose fate
// is known. It returns the error of slot i.
func (p *publication) fail(i int) error {
	source, chain := p.source, p.chain
	for _, s := range p.slots[i:] {
		if source.generation == p.generation && (s.stored() || s.outcome == refused) {
			p.s.sources.remember(source, s)
		} else if s.outcome == unanswered {
			p.s.sources.forget(source, s.offset)
		}
	}
	if chain.broken {
		return errAfterFailure
	}
	chain.broken = true
	chain.failed.Store(true)
	cause := cmp.Or(p.slots[i].err, p.stopped, errAfterFailure)
	if rejection(cause) != nil {
		p.s.sources.forget(source, p.slots[i].offset)
	} else {
		source.retrying = !errors.Is(cause, ErrRestart) || errors.Is(cause, errCheckCapacity)
	}
	source.wrongStream = source.wrongStream || errors.Is(cause, errOtherStream)
	return p.s.explain(p.c, p.subject, cause)
}

// release frees what the source no longer needs, now that it has no batch in flight.
func (p *publication) release(position *streamPosition) {
	state, source := p.state, p.source
	// After a transient failure that left nothing stored or in doubt, the outcomes add nothing to Sent.
	if len(source.outcomes) == 0 || state.Acked >= source.outcomesEnd || source.retrying && max(state.Sent, p.resentTo) <= state.Acked {
		p.s.sources.forgetAll(source)
	}
	if !p.chain.failed.Load() && source.outcomes == nil && (!source.order.late || state.Acked >= max(state.Sent, position.published)) {
		p.s.sources.remove(state.Source)
	}
}

// An orderCheck finds messages that the stream holds before an earlier message of their source.
type orderCheck struct {
	highest    [2]uint64 // sequence so far, of untracked and tracked messages
	late       bool      // a message was accepted on a retry
	lateFrom   int64     // offset of the first such message
	reportedTo int64
}

// check adds the next stored messages. If one of them is out of order and not yet reported, it returns
// the offset at which the disorder may begin.
func (o *orderCheck) check(slots []slot) (from int64, found bool) {
	for i := range slots {
		s := &slots[i]
		highest := &o.highest[0]
		if s.tracked {
			highest = &o.highest[1]
		}
		if s.outcome == storedBefore && s.firstCopy { // a producer has sent it twice
			continue
		}
		if s.retried && !o.late {
			o.late, o.lateFrom = true, s.offset
		}
		if s.sequence < *highest && s.offset >= o.reportedTo && !found {
			if from, found = slots[0].offset, true; o.late {
				from = o.lateFrom
			}
			from = max(from, o.reportedTo)
		}
		*highest = max(*highest, s.sequence)
	}
	return from, found
}
