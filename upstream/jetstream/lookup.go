package jetstream

import (
	"cmp"
	"context"
	"sort"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file asks the stream which of a batch's messages an earlier attempt has stored. It reads the batch's subject
// from the last sequence that was known before that attempt. Only a message that was read, or that lies between two
// that were read in one atomic batch, counts as stored.

// A finding is the result of a lookup, besides what it has recorded in the slots.
type finding struct {
	info      *streamInfo   // nil if the stream gave no description
	since     forward.Stamp // see forward.Response
	noneLater bool
}

// A floor is a sequence from which to look for a source's unacknowledged messages.
type floor struct {
	sequence uint64
	exact    bool   // none of them is stored at or before it
	top      uint64 // sequence of the source's last acknowledged message; 0 if unknown
}

// floorOf returns the floor of the source's doubt. The state must be locked.
func (p *publication) floorOf(position *forward.Position) floor {
	f := floor{sequence: p.doubt.Since.Sequence, exact: true}
	if position.Stream != 0 && position.Stream == p.s.streamID(p.s.info.Load()) {
		f.top = position.Top()
	}
	if inOrder := position.Published <= p.state.Acked; inOrder || f.sequence == 0 {
		f.sequence, f.exact = max(f.sequence, f.top), inOrder || f.top == 0
	}
	return f
}

// A lookup is the search for one batch.
type lookup struct {
	*publication
	floor
	ms      []message.Message
	encoder *encoder
	stream  string
	end     uint64 // last sequence of the stream
	last    int64  // offset of the batch's last message
	missing int    // messages in doubt that are not found yet
	// remembered means that the stream will drop what is sent again, so a long search would not pay.
	remembered bool

	sawOwn, sawLater bool // a message of this edge; one of this source after the batch
}

// lookUp marks the messages in doubt that the stream has, and those that it is proven never to have had. Where it
// cannot tell, it leaves the slots as they are. It fails only if it was interrupted.
func (p *publication) lookUp(ms []message.Message) error {
	missing := 0
	for i := range p.slots {
		if p.doubt.Includes(&p.slots[i]) {
			missing++
		}
	}
	if missing == 0 || p.source.interruptedLookups >= maxInterruptedReads {
		return nil
	}
	l := &lookup{publication: p, floor: p.floor, ms: ms, encoder: newEncoder(), last: ms[len(ms)-1].QueueOffset, missing: missing}
	if l.stream, p.found.info = p.s.o.Stream, p.info; !p.inspected {
		l.stream, p.found.info = p.describeAgain()
	}
	if p.found.info != nil && l.provesRestAbsent(p.found.info) {
		p.found.noneLater = !l.sawLater
		for i := range p.slots {
			p.slots[i].FirstCopy = p.slots[i].FirstCopy || p.doubt.Includes(&p.slots[i])
		}
	}
	if err := cmp.Or(p.ctx.Err(), context.Cause(p.c.alive)); err != nil {
		p.source.interruptedLookups++
		return err
	}
	if p.s.generation.Load() != p.generation {
		return errSuperseded
	}
	return nil
}

// provesRestAbsent searches the stream, and reports whether it has never stored the messages that were not found.
func (l *lookup) provesRestAbsent(info *streamInfo) bool {
	if l.end = info.State.LastSequence; l.end <= l.sequence {
		return l.exact
	}
	if info.Config.Transform != nil {
		return false
	}
	soon := info.recall(true)
	soon.Window /= 2
	l.remembered = soon.Covers(l.doubt.Since)
	l.c.reader.renew(l.generation)
	if l.scan(soon) != nil || l.missing == 0 || !l.exact || !l.subjectIsKept() {
		return false
	}
	_, after := l.describeAgain() // consumers and limits may have removed messages during the scan
	return after.recall(true).Holds(l.sequence)
}

// subjectIsKept reports whether the stream has a message of this edge under the subject, which a mapping would change.
func (l *lookup) subjectIsKept() bool {
	if l.sawOwn || l.top == 0 {
		return l.sawOwn
	}
	r, err := l.read(readKey{from: l.top})
	return err == nil && r.ownEdge
}

// scan reads the subject until all messages are found or the stream ends. A read can take a round trip, during
// which the queue waits, so scan gives up after maxOptionalTime if recall covers the messages. A scan that can prove
// no absence also gives up if recall covers all that it has yet to read, such as what other queues have just sent.
func (l *lookup) scan(recall forward.Recall) error {
	var ahead readAhead
	var reached forward.Stamp
	for next, began := l.sequence+1, time.Now(); next <= l.end && l.missing > 0; {
		if time.Since(began) > maxOptionalTime && (l.remembered || recall.Covers(l.found.since) || !l.exact && recall.Covers(reached)) {
			return errReadLimit
		}
		first, err := l.read(readKey{from: next})
		if errorCode(err) == codeNoMessage {
			return nil
		} else if err != nil {
			return err
		}
		if next == l.sequence+1 {
			first = l.begin(first)
		}
		last, err := l.endOfRun(first)
		if l.sawOwn = l.sawOwn || first.ownEdge; l.owns(first) {
			l.match(first, last)
		}
		if err != nil {
			return err
		}
		if l.missing > 0 {
			ahead.after(l, first, next)
		}
		next, reached = last.sequence+1, forward.Stamp{Sequence: last.sequence, Time: last.time}
	}
	return nil
}

// clockMargin allows for corrections of the server's clock.
const clockMargin = time.Second

// begin takes the first message after the floor, and returns the first one that is worth looking at.
func (l *lookup) begin(first record) record {
	if l.exact && l.found.info.recall(true).Holds(l.sequence) {
		l.found.since = forward.Stamp{Sequence: l.sequence, Time: first.time}
	}
	// Other publishers may have filled the subject while the source was idle.
	const worthSkipping = 64
	if from := l.doubt.Since.Time - clockMargin.Milliseconds(); first.time < from && first.sequence+worthSkipping < l.end {
		if r, err := l.read(readKey{time: from}); err == nil && r.sequence > first.sequence+worthSkipping {
			l.exact = false // the clock may have been set back
			return r
		}
	}
	return first
}

// owns reports whether a message is of the batch's edge, topic and queue.
func (l *lookup) owns(r record) bool { return r.ownEdge && r.topic == l.topic && r.queue == l.queue }

// endOfRun returns the last message of first's atomic batch, but none that follows the messages looked for. After an
// error it returns the last that it has seen.
func (l *lookup) endOfRun(first record) (last record, err error) {
	high, limited := min(l.end, first.sequence+defaultBatchLimit-min(first.place, defaultBatchLimit)), l.owns(first) && first.offset <= l.last
	if limited {
		high = min(high, first.sequence+uint64(l.last-first.offset))
	}
	last = first
	for probe, step := high, uint64(1); last.place > 0 && !last.commit && last.sequence < high; probe = min(last.sequence+step, high-(high-last.sequence)/2) {
		switch r, err := l.read(readKey{from: probe}); {
		case err != nil && errorCode(err) != codeNoMessage:
			return last, err
		case err == nil && r.continues(first) && (!limited || r.offset <= l.last):
			last, step = r, 4*step
		default:
			high = probe - 1
		}
	}
	return last, nil
}

// match marks the batch's messages in a run of this source.
func (l *lookup) match(first, last record) {
	l.sawLater = l.sawLater || last.offset > l.last
	lo := sort.Search(len(l.slots), func(i int) bool { return l.slots[i].Offset >= first.offset })
	hi := sort.Search(len(l.slots), func(i int) bool { return l.slots[i].Offset > last.offset }) - 1
	if lo > hi {
		return
	}
	if !l.is(hi, last) { // it has another id, or belongs to another track
		l.exact = false
		return
	}
	if !l.beginsAt(lo, last.sequence-uint64(hi-lo), first) {
		l.exact, lo = false, hi
	}
	if lo == 0 && l.found.since.Time == 0 {
		l.found.since.Time = first.time
	}
	for i := lo; i <= hi; i++ {
		if s := &l.slots[i]; l.doubt.Includes(s) {
			s.Found(last.sequence-uint64(hi-i), l.s.o.Stream != "")
			l.missing--
		}
	}
}

// beginsAt reports whether message i is stored at a sequence of the run that begins with first.
func (l *lookup) beginsAt(i int, sequence uint64, first record) bool {
	if sequence == first.sequence {
		return l.is(i, first)
	}
	r, err := l.read(readKey{from: sequence})
	return err == nil && r.sequence == sequence && sequence > first.sequence && r.continues(first) && l.is(i, r)
}

// is reports whether r is message i.
func (l *lookup) is(i int, r record) bool {
	return l.owns(r) && l.encoder.encode(&l.envelope, &l.ms[i]) == nil && digestOf(l.encoder.finish("").Header) == r.digest
}

// wants reports whether this lookup, or that of another queue of the topic, may be looking for a message.
func (l *lookup) wants(r record) bool {
	if !r.ownEdge || r.topic != l.topic {
		return false
	} else if r.queue == l.queue {
		return r.offset >= l.slots[0].Offset
	}
	sibling := l.t.Source
	sibling.Queue = r.queue
	note, known := l.s.Ledger().Note(sibling)
	return known && r.offset >= note.Acked
}

// A readAhead reads the next sequences concurrently, as many as have just followed each other on the subject.
type readAhead struct {
	run int    // such messages outside atomic batches
	to  uint64 // sequence after the last one that was read ahead
}

// Limits of one round of reading ahead.
const (
	aheadMessages = 256
	aheadBytes    = 256 << 10
)

// after takes the response to a read from a sequence.
func (a *readAhead) after(l *lookup, r record, from uint64) {
	if a.run++; r.sequence != from || r.place > 0 {
		a.run = 0
	}
	if r.sequence+1 < a.to || r.sequence >= l.end {
		return
	}
	a.to = min(r.sequence+uint64(min(a.run, aheadMessages, aheadBytes/r.size)), l.end) + 1
	var reads sync.WaitGroup
	began := time.Now()
	for sequence := r.sequence + 1; sequence < a.to; sequence++ {
		reads.Go(func() { _, _ = l.read(readKey{from: sequence}) }) // the scan repeats a read that has failed
	}
	if reads.Wait(); time.Since(began) > l.s.o.AckTimeout/4 { // more would time out
		a.run /= 4
	}
}
