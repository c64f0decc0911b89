package edge

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A Lane is what Reconcile has to know of the way of one queue.
type Lane struct {
	Queue     *spool.Queue
	Settled   int64    // its cursor
	Upstreams []string // its own first, then those that stand in
	Topic     string   // name upstream
	Rewrites  bool     // bodies are transformed
	// Wants, if not nil, reports whether the route sends a message.
	Wants func(*message.Message) bool
	// Excuse says why a message need not be upstream: Filtered, Parked, Dropped, Superseded or "".
	Excuse func(*message.Message) Verdict
	// Note, if not nil, is told each verdict.
	Note func(offset int64, v Verdict)
}

// MaxCompared is the most messages of a queue that are compared; each takes a bit of memory.
const MaxCompared = 1 << 26

const (
	tracks     = forward.SelectionTrack + 1
	maxReplays = 1 << 18 // whose fingerprints are held
)

// An audit makes one Comparison.
type audit struct {
	Comparison
	edge *Edge
	lane Lane

	seen    []uint64       // a bit for each offset from From on: it is upstream
	replays map[int64]bool // by fingerprint, for those that their own track lacks: a replay has brought it; nil until needed
	oldest  int64          // offset that is upstream
	trimmed bool           // an upstream has deleted old messages
	first   int64          // offset that any upstream was sent in its present epoch
	renewed int64          // where the latest new epoch began

	superseded []forward.Range // of the source that is being compared; see replayedRanges
}

// Reconcile compares the last messages that a lane has passed, as far as the spool still has them,
// with what its upstreams have. It reads all of them, and changes nothing.
func (e *Edge) Reconcile(ctx context.Context, l Lane, last int64) Comparison {
	q := l.Queue
	a := audit{edge: e, lane: l, oldest: math.MaxInt64, first: math.MaxInt64, Comparison: Comparison{
		Upstream: l.Upstreams[0], Topic: q.Topic(), Queue: q.ID(), Counts: map[Verdict]int64{},
		From: min(max(q.Min(), l.Settled-min(last, MaxCompared)), l.Settled), To: l.Settled, Pending: max(q.Max()-l.Settled, 0),
	}}
	if a.From == a.To {
		return a.Comparison
	}
	a.seen = make([]uint64, (a.To-a.From)/64+1)
	for _, name := range l.Upstreams {
		if err := a.ask(ctx, name); err != nil {
			a.Problems = append(a.Problems, fmt.Sprintf("upstream %s: %v", name, err))
		}
	}
	if err := a.explainRest(ctx); err != nil {
		a.Problems = append(a.Problems, err.Error())
	}
	return a.Comparison
}

// ask goes through what one upstream has of all tracks that it was sent.
func (a *audit) ask(ctx context.Context, name string) error {
	a.edge.mu.Lock()
	ledger, sender := a.edge.ledgers[name], a.edge.senders[name]
	a.edge.mu.Unlock()
	if ledger == nil {
		return forward.ErrNoCursor
	}
	source := forward.Source{Topic: a.Topic, Queue: int(a.Queue)}
	if name != a.Upstream {
		source.For = a.Upstream
	}
	for source.Track = range tracks {
		n, sent := ledger.Note(source)
		if !sent {
			continue
		}
		if sender == nil || sender.Features().Tally == nil {
			return forward.ErrNoCursor
		}
		from, to, found := a.From, a.To, a.compare
		a.superseded = replayedRanges(sender, source)
		if !n.Source.Spooled() {
			if err := a.findUnseen(); err != nil || len(a.replays) == 0 {
				return err
			}
			from, to, found = 0, math.MaxInt64, a.replayed
		} else if a.first = min(a.first, n.First); n.Renewed {
			a.renewed = max(a.renewed, n.First)
		}
		trimmed, err := sender.Features().Tally(ctx, n, a.lane.Topic, from, to, found)
		if err != nil {
			return err
		}
		a.trimmed = a.trimmed || trimmed
	}
	return nil
}

// replayedRanges returns the messages that had overtaken, and were then sent again on the main track. Their
// track keeps its epoch, so the upstream still shows the first copies.
func replayedRanges(sender forward.Sender, source forward.Source) []forward.Range {
	if source.Track == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(sender.Stats().Ranges), func(r forward.Range) bool {
		return r.Source != source || r.Cause != forward.CauseReplay
	})
}

// compare holds a run of the upstream against the same offsets of the spool.
func (a *audit) compare(there protocol.LandedRun) error {
	var here protocol.LandedRun
	err := a.edge.each(a.lane.Queue, there.From, there.From+there.Count, func(m *message.Message) {
		here.Count++
		here.Fingerprints, here.Bodies = cargo.Fold(here.Fingerprints, cargo.Fingerprint(m)), cargo.Fold(here.Bodies, int64(m.BodyCRC))
	})
	verdict := Equal
	switch {
	case err != nil:
		return err
	case here.Count != there.Count:
		verdict = NotKept
	case here.Fingerprints != there.Fingerprints, here.Bodies != there.Bodies && !a.lane.Rewrites:
		verdict = Different
	case here.Bodies != there.Bodies:
		verdict = Transformed
	}
	a.There, a.oldest = a.There+there.Count, min(a.oldest, there.From)
	for offset := there.From; offset < there.From+there.Count; offset++ {
		switch {
		case !a.see(offset):
			a.note(offset, verdict)
		case slices.ContainsFunc(a.superseded, func(r forward.Range) bool { return r.From <= offset && offset < r.To }):
			a.There--
		default:
			a.note(offset, Doubled)
		}
	}
	return nil
}

// see marks an offset as dealt with, and says whether it was before.
func (a *audit) see(offset int64) (before bool) {
	word, bit := &a.seen[(offset-a.From)/64], uint64(1)<<((offset-a.From)%64)
	before = *word&bit != 0
	*word |= bit
	return before
}

// note gives the message at an offset a verdict.
func (a *audit) note(offset int64, v Verdict) {
	a.Comparison.note(offset, v)
	if a.lane.Note != nil {
		a.lane.Note(offset, v)
	}
}

// findUnseen fills replays, once, with the messages that no upstream has shown so far.
func (a *audit) findUnseen() error {
	if a.replays != nil {
		return nil
	}
	a.replays = map[int64]bool{}
	var unseen int
	err := a.edge.each(a.lane.Queue, a.From, a.To, func(m *message.Message) {
		at := m.QueueOffset - a.From
		if a.seen[at/64]&(1<<(at%64)) == 0 && (a.lane.Wants == nil || a.lane.Wants(m)) {
			unseen++
			if unseen <= maxReplays {
				a.replays[cargo.Fold(0, cargo.Fingerprint(m))] = false
			}
		}
	})
	if err == nil && unseen > maxReplays {
		err = fmt.Errorf("cannot look for more than %d messages of a queue among the replayed ones; compare fewer", maxReplays)
	}
	return err
}

// replayed takes a run of one message, whose sequence number is no offset.
func (a *audit) replayed(run protocol.LandedRun) error {
	if _, unseen := a.replays[run.Fingerprints]; unseen {
		a.replays[run.Fingerprints] = true
	}
	return nil
}

// explainRest gives a verdict on what no upstream has shown.
func (a *audit) explainRest(ctx context.Context) error {
	const step = 4096
	for from := a.From; from < a.To && ctx.Err() == nil; from += step {
		to := min(from+step, a.To)
		err := a.edge.each(a.lane.Queue, from, to, func(m *message.Message) {
			if _, local := message.Property(m.Properties, delay.PropertyLocal); local { // never forwarded
				a.see(m.QueueOffset)
				a.bridge(m.QueueOffset)
			} else if a.Here++; !a.see(m.QueueOffset) {
				a.note(m.QueueOffset, a.explain(m))
			}
		})
		if err != nil {
			return err
		}
		for offset := from; offset < to; offset++ {
			if !a.see(offset) {
				a.note(offset, NotKept)
			}
		}
	}
	return ctx.Err()
}

func (a *audit) explain(m *message.Message) Verdict {
	switch excuse := a.lane.Excuse(m); {
	case a.replays[cargo.Fold(0, cargo.Fingerprint(m))]:
		a.There++
		return Replayed
	case excuse != "":
		return excuse
	case len(a.Problems) > 0:
		return Unasked
	case m.QueueOffset < max(a.first, a.renewed):
		return Earlier
	case a.trimmed && m.QueueOffset < a.oldest:
		return Expired
	case delayed(m):
		return Delayed
	}
	return Missing
}

// delayed reports whether a message entered its topic before it was due, so that an upstream may hold it.
func delayed(m *message.Message) bool {
	_, relative := message.Property(m.Properties, duetime.PropertyNotBefore) // whatever the clock says now
	due, ok := duetime.Of(m)
	return ok && (relative || due.UnixMilli() > m.StoreTimestamp)
}
