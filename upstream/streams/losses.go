package streams

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// saveSupersededEvery is how often the growth of a gap of superseded messages is saved. It can grow with each round trip,
// and a write for each would wear out a flash disk.
const saveSupersededEvery = 5 * time.Minute

// Lost accounts for a loss that the caller found, who passes the messages only after it has
// returned nil. Stream and times are filled in, and a Count of 0 is the whole range. The gap is
// durable then, unless the disk has no room even for that: a full disk has to drain, and the gap
// is written as soon as it can be. Superseded messages that join an open gap are saved later.
func (t *Table) Lost(ctx context.Context, g Gap) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	defer t.wake.Notify()
	t.work.Lock()
	defer t.work.Unlock()
	now := t.ledger.read()
	g.Count = cmp.Or(g.Count, g.To-g.From)
	if floor := now.Floors[g.Topic][g.Queue].Offset; g.From < floor && g.From < g.To && g.Cause != DeadLetter && g.Cause != UpstreamLost {
		if g.To <= floor { // they were given up while the caller looked at them
			return nil
		}
		g.From, g.Count = floor, min(g.Count, g.To-floor)
	}
	if g = t.stamp(g); now.has(&g) {
		return nil
	}
	now.cutKnownStart(&g)
	add := func(b *book) { t.record(b, g) }
	joins := func(o Gap) bool { return o.Number == 0 && (o.sameKind(&g) || o.Cause == g.Cause && o.Topic == "") }
	if g.Cause == Superseded && time.Since(t.ledger.savedAt) < saveSupersededEvery && slices.ContainsFunc(now.Gaps, joins) {
		t.ledger.noteLazily(add)
		return nil
	}
	err := t.ledger.write(add)
	if segment.NoSpace(err) {
		t.ledger.note(add)
		return nil
	}
	return err
}

func (t *Table) stamp(g Gap) Gap {
	if g.Topic != "" {
		g.Stream = t.Of(g.Topic).Policy().Name
	}
	g.Time = t.o.Now().UTC().Truncate(time.Millisecond)
	g.Until = g.Time
	return g
}

func (t *Table) record(b *book, g Gap) {
	if b.due(t.o.Now()) == 0 {
		t.heard.Store(false)
	}
	b.add(g)
}

// gapOf describes what a cursor misses when it is moved to an offset; Count is 0 for nothing.
func (t *Table) gapOf(c *spool.Cursor, to int64, cause Cause) Gap {
	q := c.Queue()
	from := min(max(c.Offset(), q.Min()), to)
	g := Gap{Topic: q.Topic(), Queue: q.ID(), From: from, To: to, Count: to - from, Cause: cause, Upstream: c.Name()}
	if group, ok := strings.CutPrefix(c.Name(), GroupCursor); ok {
		g.Upstream, g.Group = "", group
	}
	if g.Count > 0 {
		g.Bytes, _, _ = t.spool.Measure(q, from, to) // unknown where the queue cannot be read
		g.StoredFrom, g.StoredTo = t.storedAt(q, from), t.storedAt(q, to-1)
	}
	if g.Upstream != "" && len(t.Policy(g.Topic).OnChange.Fields) > 0 {
		unchanged := t.unchangedIn(q, from, to)
		g.Count, g.Bytes = g.Count-unchanged.messages, max(g.Bytes-unchanged.bytes, 0)
		g.solid = to - from
	}
	return t.stamp(g)
}

func (t *Table) storedAt(q *spool.Queue, offset int64) time.Time {
	ms := t.spool.StoreTime(q, offset)
	if at := time.UnixMilli(ms).UTC(); ms >= 0 && at.Year() <= 9999 { // JSON has no later ones
		return at
	}
	return time.Time{}
}

// noteDamage accounts for what the spool has found damaged since the last time: parts of the log,
// of which nobody knows whose messages were there, and messages that local groups wait for. Lanes
// report theirs when they come to them. Called with work held.
func (t *Table) noteDamage() {
	losses := t.spool.Losses()
	if losses = losses[slices.Index(losses, t.ledger.read().Damage)+1:]; len(losses) == 0 {
		return
	}
	t.ledger.note(func(b *book) {
		for _, l := range losses {
			if b.Damage = l; l.Topic == "" {
				t.record(b, t.stamp(Gap{Stream: DefaultStream, Bytes: l.To - l.From, Cause: Damaged}))
				continue
			}
			again := len(t.o.Readers(l.Topic)) > 0
			for group, c := range groupCursors(t.spool.Queue(l.Topic, l.Queue)) {
				if from := max(l.From, c.Offset()); from < l.To {
					t.record(b, t.stamp(Gap{Topic: l.Topic, Queue: l.Queue, From: from, To: l.To, Count: l.To - from, Cause: Damaged, Group: group, Again: again}))
					again = true
				}
			}
		}
	})
}

// isSecond tells whether a cursor is one that a reader has ahead of its first, named <reader>/...
func isSecond(c *spool.Cursor) bool { return strings.Contains(c.Name(), "/") }

// release removes cursors, once what they have not passed is in the ledger. Called with work held.
func (t *Table) release(cursors []*spool.Cursor) error {
	if len(cursors) == 0 {
		return nil
	}
	queues := map[string][]*spool.Queue{}
	err := t.ledger.write(func(b *book) {
		for _, c := range cursors {
			queues[c.Name()] = append(queues[c.Name()], c.Queue())
			if g := t.gapOf(c, c.Queue().Max(), Discarded); g.Count > 0 && !isSecond(c) && !b.has(&g) {
				t.record(b, g)
			}
		}
	})
	for name, its := range queues {
		if err == nil {
			err = t.spool.RemoveCursors(name, its...)
		}
	}
	return err
}

// Forget removes the cursors of an upstream from the store in dir, which no sidecar runs, and leaves
// gaps. It returns in how many queues there was one, and how many messages they had not passed.
func Forget(sp *spool.Spool, dir, upstream string) (queues int, messages int64, err error) {
	t, err := New(Options{Spool: sp, Dir: dir})
	if err != nil {
		return 0, 0, err
	}
	var cursors []*spool.Cursor
	all, _ := sp.QueuesAfter(0)
	for _, q := range all {
		for _, c := range q.Cursors() {
			if c.Name() == upstream {
				queues, messages = queues+1, messages+max(q.Max()-c.Offset(), 0)
			} else if !strings.HasPrefix(c.Name(), upstream+"/") {
				continue
			}
			cursors = append(cursors, c)
		}
	}
	return queues, messages, t.release(cursors)
}
