package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/upstream/forward"
)

// This file decides whether a duplicate acknowledgement for a bare id is about the message itself. A
// generated key is not unique if an application sends one message object to several topics or edges.
// Only the stored message can tell, so a source gives up bare ids where that cannot be read.

// An owner says whose message the stream holds under a bare id.
type owner uint8

const (
	ownerUnknown owner = iota
	ownerSelf
	ownerOther
)

// A duplicate is a slot that the stream answered with the sequence of an earlier message.
type duplicate struct {
	*forward.Slot
	owner owner
}

var errIDInUse = fmt.Errorf("%w: its id belongs to another message", forward.ErrRestart)

// maxInterruptedReads is how many checks in a row may end with the connection before a source stops
// reading. A server drops a client whose link is too slow for a large response.
const maxInterruptedReads = 3

// checkDuplicates returns the duplicates with a bare id, and the owners that the stored messages
// show. It returns an error if it was interrupted.
func (p *publication) checkDuplicates() (found []duplicate, err error) {
	for i := range p.slots {
		if s := &p.slots[i]; s.Status == forward.Duplicate && s.SharedID && !s.Remembered && s.Offset >= p.acked {
			found = append(found, duplicate{Slot: s})
		}
	}
	if len(found) == 0 || p.source.interruptedReads.Load() >= maxInterruptedReads {
		return found, nil
	}
	if stream, err := p.c.streamOf(p.ctx, p.subject); err == nil {
		p.readOwners(stream, found)
	}
	if err = cmp.Or(p.ctx.Err(), context.Cause(p.c.alive)); err != nil {
		p.source.interruptedReads.Add(1)
	} else {
		p.source.interruptedReads.Store(0)
	}
	return found, err
}

// readOwners sets the owners of the duplicates whose stored messages can be read.
func (p *publication) readOwners(stream string, rest []duplicate) {
	var unreadable atomic.Bool
	units := int64(min(1+p.largest/readUnitBytes, readUnits))
	read := func(d *duplicate) (batched uint64) {
		defer p.c.reads.Release(units)
		m, err := p.c.message(p.ctx, stream, messageRequest{Sequence: d.Sequence})
		if err != nil {
			if errorCode(err) != codeNoMessage {
				unreadable.Store(true)
			}
			return 0
		}
		if d.owner = p.ownerOf(m, d.Slot); d.owner == ownerSelf {
			batched, _ = strconv.ParseUint(m.header.Get(headerBatchSequence), 10, 64) // 0 outside a batch
		}
		return batched
	}
	// An atomic batch has one source and consecutive sequences, so a message proves those before it.
	for proven := true; proven && len(rest) > 0; {
		last := &rest[len(rest)-1]
		if p.c.reads.Acquire(p.ctx, units) != nil {
			return
		}
		batched := read(last)
		for rest, proven = rest[:len(rest)-1], false; len(rest) > 0; rest, proven = rest[:len(rest)-1], true {
			d := &rest[len(rest)-1]
			if d.Sequence > last.Sequence || last.Sequence-d.Sequence >= batched {
				break
			}
			d.owner = ownerSelf
		}
	}
	// Elsewhere, another message with the same key can have taken exactly the sequence of this one.
	var reads sync.WaitGroup
	for i := 0; i < len(rest) && !unreadable.Load() && p.c.reads.Acquire(p.ctx, units) == nil; i++ {
		reads.Go(func() { read(&rest[i]) })
	}
	reads.Wait()
}

// ownerOf compares a stored message with the slot whose id it has.
func (p *publication) ownerOf(m *storedMessage, s *forward.Slot) owner {
	switch {
	case m.header.Get(forward.PropertyEdge) != p.edge || m.header.Get(HeaderTopic) != p.topic,
		m.header.Get(HeaderCopy) != string(appendCopyID(nil, s.CopyID)):
		return ownerOther
	case m.Subject == p.subject:
		return ownerSelf
	case s.FirstCopy || subjectMatches(subjectPattern(p.s.o.Subject), m.Subject):
		return ownerOther
	}
	return ownerUnknown // the server has rewritten the subject
}

// refuseCollisions marks the duplicates that are not known to be this source's messages as not stored.
// It reports whether the source has to use qualified ids from an earlier offset than before.
func (p *publication) refuseCollisions(position *forward.Position, found []duplicate, interrupted error) (changed bool) {
	found = slices.DeleteFunc(found, func(d duplicate) bool { return d.owner == ownerSelf })
	for _, d := range found {
		d.Status, d.Err = forward.Refused, cmp.Or(interrupted, errIDInUse)
	}
	if len(found) == 0 || interrupted != nil {
		return false
	}
	if i := slices.IndexFunc(found, func(d duplicate) bool { return d.owner == ownerUnknown }); i >= 0 {
		p.s.Ledger().Report(p.state.Source, found[i].Offset, found[len(found)-1].Offset+1, forward.CauseRerouted)
	}
	return position.Qualify(found[0].Offset, max(p.state.SentBound(), p.resentTo))
}

// A connection reads at most readUnits stored messages at once, or about readUnits*readUnitBytes bytes.
const (
	readUnits     = 512
	readUnitBytes = 4 << 10
)

// probeReads finds out whether duplicates in a stream can be checked as a rule. info and err are the
// result of asking for its description. Calls must not overlap.
func (c *natsConn) probeReads(ctx context.Context, stream string, info *streamInfo, err error) {
	switch {
	case errors.Is(err, nats.ErrPermissionViolation), err == nil && !info.keepsMessages():
		c.unreadable.Store(true)
	case err == nil && c.readable != stream && !c.unreadable.Load():
		// No message has sequence 0, so a user who may read gets a short error from the API.
		if _, err := c.message(ctx, stream, messageRequest{}); errorCode(err) != 0 {
			c.readable = stream
		} else if ctx.Err() == nil {
			c.unreadable.Store(true)
		}
	}
}

// probeUnnamedStreams calls probeReads for the streams that take the subjects of a sender without a
// configured stream.
func (c *natsConn) probeUnnamedStreams(ctx context.Context) {
	streams, err := c.streamsOf(ctx, subjectPattern(c.s.o.Subject))
	c.unreadable.Store(err != nil)
	for i := 0; i < len(streams) && err == nil && !c.unreadable.Load(); i++ {
		info := new(streamInfo)
		err = c.call(ctx, "STREAM.INFO."+streams[i], struct{}{}, info)
		if c.probeReads(ctx, streams[i], info, err); err == nil {
			c.stamp(info)
		}
	}
}

// canCheckDuplicates reports whether stored messages can be read as a rule, as far as is known.
func (c *natsConn) canCheckDuplicates() bool {
	return !c.unreadable.Load() && (c.s.o.Stream == "" || !c.silent.Load())
}
