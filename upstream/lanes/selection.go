package lanes

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/timestamps"
)

// A Selection chooses messages by their first edge and by message.Message.Time. The zero value chooses all.
type Selection struct {
	Origin string    `json:"origin,omitempty"`
	Since  time.Time `json:"since,omitzero"`
	Until  time.Time `json:"until,omitzero"` // the first moment after the period
}

// HasPeriod reports whether the selection has a start or an end.
func (s Selection) HasPeriod() bool { return !s.Since.IsZero() || !s.Until.IsZero() }

// Overlaps reports whether the period has a moment from first to last.
func (s Selection) Overlaps(first, last time.Time) bool {
	return !last.Before(s.Since) && (s.Until.IsZero() || first.Before(s.Until))
}

// A Selector finds the messages of a Selection in one queue, and sees them as a route has sent them. It moves no cursor,
// and is not safe for concurrent use.
type Selector struct {
	Selection
	Queue *spool.Queue

	set         *Set
	route       *route
	host        string          // the origin of the messages that no edge has forwarded
	corrections timestamps.View // those of the first sending, so that a message keeps its time
	unsentFrom  int64
	worked      time.Duration // since the last rest
}

// Select returns the selector for the route from a queue to an upstream.
func (s *Set) Select(upstream string, q *spool.Queue, selection Selection) (*Selector, error) {
	r := s.plan.Load().route(upstream, q.Topic())
	if r == nil {
		return nil, fmt.Errorf("no route leads from %s to %s", q.Topic(), upstream)
	}
	x := &Selector{Selection: selection, Queue: q, set: s, route: r, host: r.schedulers[0].deliveries.Edge()}
	if c := cursorOf(q, upstream); c != nil {
		x.unsentFrom = c.Offset()
	}
	var err error
	x.corrections, err = s.timestamps.View(s.stampedSource(upstream, q.Topic(), q.ID(), mainTrack))
	return x, cmp.Or(err, r.err)
}

// OriginOf returns the first edge of a message.
func (x *Selector) OriginOf(m *message.Message) string {
	return cmp.Or(string(origin.Of(m.Properties)), x.host)
}

// Has corrects the times of a message, and reports whether it is selected. An unsent message whose time is about to
// change is in every period.
func (x *Selector) Has(m *message.Message) bool {
	x.corrections.Correct(m, true)
	at := time.UnixMilli(m.Time())
	if !x.Overlaps(at, at) && (m.QueueOffset < x.unsentFrom || !x.corrections.Outdated([]message.Message{*m})) {
		return false
	}
	if edge := origin.Of(m.Properties); len(edge) > 0 {
		return x.Origin == "" || x.Origin == string(edge)
	}
	return x.Origin == "" || x.Origin == x.host
}

// selectionRead bounds the messages that a Selector reads at once.
var selectionRead = spool.Limit{Messages: 2048, Bytes: 1 << 20}

// Each calls visit with the selected ones among the next messages of [from, to), which are valid during the call, and with
// the offset after those. gone counts the offsets before next that the spool no longer has. Stored times are no guide to a
// period, so it reads all. While the upstream has a backlog, it rests as long as it works.
func (x *Selector) Each(ctx context.Context, from, to int64, visit func(selected []message.Message, next, gone int64) error) error {
	var b buffer
	for from < to && ctx.Err() == nil {
		began := time.Now()
		next, err := b.fill(x.set.read, x.Queue, span{from: from, to: to}, selectionRead)
		if err != nil {
			return err
		}
		gone := max(next-from, 0)
		selected := b.read[:0]
		for i := range b.read {
			if x.Has(&b.read[i]) {
				selected = append(selected, b.read[i])
			}
		}
		from += gone + int64(len(b.read))
		if err := visit(selected, from, gone); err != nil {
			return err
		}
		x.worked += time.Since(began)
		if x.worked > selectionTurn {
			if !x.route.schedulers[0].idle() {
				wake.Sleep(ctx, min(x.worked, time.Second))
			}
			x.worked = 0
		}
	}
	return ctx.Err()
}

// selectionTurn is how long a Selector works before it may rest.
const selectionTurn = 20 * time.Millisecond

// DeletedUntil returns a time until which the queue may have had messages that are deleted, or the zero time.
func (x *Selector) DeletedUntil() (until time.Time, err error) {
	from := x.set.spool.DeletedBefore(x.Queue.Topic())
	if from == 0 && x.Queue.Min() == 0 {
		return until, nil
	}
	until = time.Now()
	err = x.set.spool.EachRecord(from, func(v *message.View) bool { // they precede the log's first record
		m := message.Message{QueueOffset: x.Queue.Min(), PhysicalOffset: v.PhysicalOffset(), StoreTimestamp: v.StoreTimestamp()}
		x.corrections.Correct(&m, true)
		until = time.UnixMilli(m.CorrectedStoreTime())
		return false
	})
	return until, err
}

// Identity returns the host that numbers a message, and its number there. Copies of one message have the same for that host.
func (x *Selector) Identity(m *message.Message) (host string, number int64) {
	if replayedBy, number, stamped := forward.ReplayStamp(m.Properties); stamped {
		return string(replayedBy), number
	}
	return x.host, numberOf(m)
}

// numberOf returns the number for the stamp of a message. An edge may have sent it twice, with one sequence number.
func numberOf(m *message.Message) int64 {
	if sequence, landed := landing.SourceSequence(m.Properties); landed {
		return sequence
	}
	return m.QueueOffset
}

// AsksRows reports whether the route's upstream is a table.
func (x *Selector) AsksRows() bool { return x.route.schedulers[0].sender.Load().Rows != nil }

// CountRows returns what the route's table has of each of some selected messages.
func (x *Selector) CountRows(ctx context.Context, ms []message.Message) ([]forward.RowCount, error) {
	counts := make([]forward.RowCount, len(ms))
	rows := x.route.schedulers[0].sender.Load().Rows
	if rows == nil {
		return nil, fmt.Errorf("upstream %s is no longer a table", x.route.Upstream)
	}
	source := forward.Source{Topic: x.Queue.Topic(), Queue: int(x.Queue.ID())}
	for next := 0; next < len(ms); {
		var b buffer
		var indexes []int
		for ; next < len(ms) && b.bytes < selectionRead.Bytes; next++ {
			if b.add(&ms[next], x.route.Transform, new(timestamps.View), x.set, nil) == nil { // or else it has no row
				indexes = append(indexes, next)
			}
		}
		found, err := rows(ctx, x.route.batch(source, x.set.o.Streams.Policy(source.Topic), b.out))
		if err != nil {
			return nil, err
		}
		for i, c := range found {
			counts[indexes[i]] = c
		}
	}
	return counts, nil
}
