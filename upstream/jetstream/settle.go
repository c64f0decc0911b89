package jetstream

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/upstream/forward"
)

var errSuperseded = fmt.Errorf("%w: the stream may have lost messages since it was published", forward.ErrRestart)

// checks are what the stream has said about a batch, besides its acknowledgements.
type checks struct {
	lossErr     error // why no acknowledgement can be trusted
	duplicates  []duplicate
	interrupted error // of checkDuplicates
	recall      forward.Recall
}

// Wait waits for the acknowledgements, and asks the stream about those that are not conclusive.
func (p *publication) Wait() {
	if p.last != nil {
		p.c.await(p.ctx, p.last)
	}
	if p.c.suspectsLoss() {
		p.check.lossErr = p.s.inspect(p.ctx, p.c)
	}
	p.check.duplicates, p.check.interrupted = p.checkDuplicates()
	if slices.ContainsFunc(p.slots, forward.Slot.MayBeSecondCopy) {
		p.check.recall = p.recall()
	}
}

// Settle corrects the slots by the checks, and adds the accepted messages to the source's position.
func (p *publication) Settle() forward.Response {
	if p.check.lossErr == nil && p.s.generation.Load() != p.generation {
		p.check.lossErr = errSuperseded
	}
	position := forward.DecodePosition(p.state.Stream)
	if p.refuseCollisions(&position, p.check.duplicates, p.check.interrupted) {
		p.state.SaveBeforeSend() // the new ids must be durable before they are used
	}
	for i := range p.slots {
		if s := &p.slots[i]; s.Stored() && p.check.lossErr != nil {
			s.Status, s.Err = forward.Unknown, p.check.lossErr
		} else if s.Status == forward.Refused && rejection(s.Err) != nil {
			s.Err = rejection(s.Err)
		}
	}
	accepted := p.t.Accepted(p.slots)
	if accepted > 0 {
		p.accept(&position, p.slots[:accepted])
	}
	p.state.Stream = position.Encode()
	if accepted < len(p.slots) {
		p.fail(cmp.Or(p.slots[accepted].Err, p.stopped))
	} else if p.state.InFlight() == 1 && !p.chain.failed.Load() {
		p.s.sources.remove(p.t.Source)
	}
	return forward.Response{
		KeyOrder: p.mode == OrderStrict, Recall: p.check.recall, Since: p.found.since, NoneLater: p.found.noneLater,
		NewIDsFrom: p.ids.qualifiedFrom, NewIDsTo: position.BareSent,
	}
}

// accept records the leading messages that are stored.
func (p *publication) accept(position *forward.Position, slots []forward.Slot) {
	p.source.wrongStream = false
	if p.s.o.Stream != "" {
		if position.Destination != p.s.identity(p.s.Destination()) {
			p.beginPosition(position, slots[0].Offset)
		}
		position.Advance(slots)
	}
	for i := 0; i < len(slots) && p.copies != nil; i++ {
		if slots[i].Status == forward.Duplicate {
			p.s.o.OnDuplicate(p.t.UpstreamTopic(), p.queue, &p.copies[i])
		}
	}
}

// fail stops the source's publishing, and notes what its next attempt must do differently.
func (p *publication) fail(cause error) {
	p.chain.failed.Store(true)
	p.source.recheck = p.source.recheck || errors.Is(cause, errCheckCapacity)
	p.source.wrongStream = p.source.wrongStream || errors.Is(cause, errOtherStream)
}
