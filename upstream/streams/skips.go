package streams

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// maxOpenSkips bounds the waiting gaps at which skips still keep their topic and source. It leaves
	// most of maxOpenGaps to the gaps that have a range of offsets.
	maxOpenSkips = 64
	// maxSkipSource is the number of bytes kept from the end of a source's name.
	maxSkipSource = 256
	// saveSkipsEvery is the least time between two writes of the ledger that Skipped causes.
	saveSkipsEvery = 5 * time.Second
	// causeCrashed is the cause of a gap for the messages that waited in an input's memory.
	causeCrashed Cause = "crashed"
)

// An InputSkip describes data that an input dropped without telling its sender.
type InputSkip struct {
	Topic    string // the local topic that it was meant for, or ""
	Source   string // a file's path or a client's id; "" if there are many
	Cause    string // one of the input's few fixed causes
	Messages int64  // 0 if unknown
	Bytes    int64  // 0 if unknown
}

type skipKind struct{ input, topic, source, cause string }

// pendingSkips sums skips in memory until they are added to the ledger.
type pendingSkips struct {
	mu    sync.Mutex
	sums  map[skipKind]amount
	taken time.Time
	// buffering is what book.Buffering is to be. A change makes sums non-nil, so that it is saved with them.
	buffering map[string]string
}

// add reports whether the skip is the only pending one.
func (p *pendingSkips) add(kind skipKind, skipped amount) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if first = p.sums == nil; first {
		p.sums = map[skipKind]amount{}
	}
	if _, ok := p.sums[kind]; !ok && len(p.sums) >= maxOpenSkips {
		kind.topic, kind.source = "", ""
	}
	p.sums[kind] = p.sums[kind].plus(skipped)
	return first
}

// setBuffering replaces the map, so that books can share it.
func (p *pendingSkips) setBuffering(input, topic string, buffering bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := map[string]string{}
	maps.Copy(next, p.buffering)
	if buffering {
		next[input] = topic
	} else {
		delete(next, input)
	}
	if p.buffering = next; p.sums == nil {
		p.sums = map[skipKind]amount{}
	}
}

// take removes and returns the sums, unless the last ones were taken less than interval ago.
// In that case it returns the remaining time.
func (p *pendingSkips) take(interval time.Duration) (sums map[skipKind]amount, buffering map[string]string, remaining time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sums == nil {
		return nil, nil, 0
	}
	if remaining = interval - time.Since(p.taken); remaining > 0 {
		return nil, nil, remaining
	}
	sums, p.sums, p.taken = p.sums, nil, time.Now()
	return sums, p.buffering, 0
}

// Skipped makes a gap of data that never reached the spool. It does not wait for the disk: the gap
// is saved within a few seconds, and a crash before that loses it.
func (t *Table) Skipped(input string, s InputSkip) {
	source := strings.ToValidUTF8(s.Source[max(len(s.Source)-maxSkipSource, 0):], "?")
	if t.skips.add(skipKind{input, s.Topic, source, s.Cause}, amount{s.Messages, s.Bytes}) {
		t.wake.Notify()
	}
}

// SetBuffering says whether an input has messages for a topic that wait in memory, and that their senders will not
// repeat. It is saved as a skip is. If it is true at a crash or a fail-over, the next start makes a gap of unknown size.
func (t *Table) SetBuffering(input, topic string, buffering bool) {
	t.skips.setBuffering(input, topic, buffering)
	t.wake.Notify()
}

// noteLostBuffers makes the gaps for the inputs that were buffering when the last run ended. One version of the
// ledger has those gaps and no longer has the inputs, so another crash neither loses nor repeats them.
func (t *Table) noteLostBuffers() {
	lost := t.ledger.read().Buffering
	if len(lost) == 0 {
		return
	}
	t.ledger.note(func(b *book) {
		b.Buffering = nil
		for _, input := range slices.Sorted(maps.Keys(lost)) {
			t.log.Error("messages that waited in an input's memory may have been lost in a crash", "input", input, "topic", lost[input])
			t.recordSkip(b, skipKind{input: input, topic: lost[input], cause: string(causeCrashed)}, amount{})
		}
	})
}

// SaveSkipped makes the gaps of all earlier calls of Skipped durable. On a full disk it returns nil,
// as Lost does, and they are saved as soon as possible.
func (t *Table) SaveSkipped(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	t.work.Lock()
	defer t.work.Unlock()
	t.noteSkips(0)
	if !t.ledger.unsaved {
		return nil
	}
	defer t.wake.Notify()
	if err := t.ledger.flush(); !segment.NoSpace(err) {
		return err
	}
	return nil
}

// noteSkips adds the pending skips to the ledger, at most once in an interval. If it has to leave
// some, it returns the time until they are due, and otherwise 0. The caller holds t.work.
func (t *Table) noteSkips(interval time.Duration) time.Duration {
	sums, buffering, remaining := t.skips.take(interval)
	if sums == nil {
		return remaining
	}
	t.ledger.note(func(b *book) {
		b.Buffering = buffering
		for _, kind := range slices.SortedFunc(maps.Keys(sums), compareSkipKinds) {
			t.recordSkip(b, kind, sums[kind])
		}
	})
	return 0
}

func (t *Table) recordSkip(b *book, kind skipKind, skipped amount) {
	t.record(b, t.stamp(Gap{
		Stream: DefaultStream, Topic: kind.topic, Input: kind.input, Source: kind.source, Cause: Cause(kind.cause),
		Count: skipped.messages, Bytes: skipped.bytes,
	}))
}

func compareSkipKinds(a, b skipKind) int {
	return cmp.Or(cmp.Compare(a.input, b.input), cmp.Compare(a.topic, b.topic), cmp.Compare(a.source, b.source), cmp.Compare(a.cause, b.cause))
}
