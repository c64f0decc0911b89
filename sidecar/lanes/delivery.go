package lanes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/upstream"
)

// holdingTime bounds how long one turn hands messages to the dead letters, each with a flush.
const holdingTime = 250 * time.Millisecond

// A delivery is what a lane does with one turn: read, judge, send, settle.
type delivery struct {
	*batch
	span
	lane   *lane
	turn   *turn
	policy *streams.Policy
	counts Counts
}

// A debt is a loss that must be on record before a track may move on.
type debt struct {
	gap   streams.Gap
	track int
	to    int64
}

// forward uses a turn. Failures of the upstream are the link's matter; an error is this host's.
func (l *lane) forward(ctx context.Context, n *turn, track int, p *streams.Policy) error {
	pool := &backlogBatches
	if n.fresh {
		pool = &freshBatches
	}
	d := delivery{batch: pool.Get().(*batch), span: l.mainSpan(l.queue.Max()), lane: l, turn: n, policy: p}
	defer pool.Put(d.batch)
	if track == liveTrack {
		d.span, n.limit.Messages = l.liveSpan(l.queue.Max()), min(n.limit.Messages, liveBatch)
	}
	if d.empty() || l.given.Load() != l.route || ctx.Err() != nil {
		return nil
	}
	goneTo, err := d.fill(l.set.read, l.queue, d.span, n.limit)
	switch {
	case !l.current():
		return nil
	case err != nil:
		return err
	case len(d.read) == 0:
		return d.passGone(ctx, goneTo)
	}
	judgeErr := d.judge(ctx)
	n.weigh(len(d.copied), d.bytes)
	parkErr := d.send(ctx)
	return cmp.Or(d.settle(ctx), parkErr, judgeErr)
}

// passGone goes past messages that the spool does not have.
func (d *delivery) passGone(ctx context.Context, to int64) error {
	l := d.lane
	from := max(d.from, l.set.o.Streams.Floor(l.queue))
	l.owed = &debt{track: d.track, to: to}
	// Both tracks come by the holes of a partial split; one tells.
	if from < to && (d.track == mainTrack || d.in.whole()) {
		l.log().Error("messages are gone from the spool before they were forwarded", "from", from, "to", to)
		l.owed.gap = streams.Gap{From: from, To: to, Count: to - from, Cause: streams.Damaged}
	}
	return l.pay(ctx)
}

// judge decides the fates of the first messages, as many as the turn has room for.
func (d *delivery) judge(ctx context.Context) error {
	l, began := d.lane, time.Now()
	ask, noting := l.set.o.Letters.Concerns(l.name, l.queue.Topic()), d.track == liveTrack && l.newest != nil && !l.newest.full()
	for i := range d.read {
		m := &d.read[i]
		if i > 0 && (d.bytes > d.turn.limit.Bytes || ask && time.Since(began) > holdingTime) {
			break
		}
		f, err := d.fateOf(ctx, m, ask)
		if err != nil {
			return err
		}
		if f == outgoing {
			if refusal := d.add(m, l.route.transform); refusal != nil {
				if len(d.out) > 0 { // it is parked when those before it are settled
					return nil
				}
				return d.park(ctx, refusal.Error())
			}
			if noting {
				l.newest.note(d.in.keyOf(m.Properties), m.QueueOffset)
			}
		}
		d.fates = append(d.fates, f)
	}
	return nil
}

func (d *delivery) fateOf(ctx context.Context, m *message.Message, ask bool) (fate, error) {
	switch l := d.lane; {
	case d.in.track(m.Properties) != d.track:
		return otherTrack, nil
	case !l.route.wants(m.Properties):
		return filtered, nil
	case d.track == mainTrack && len(l.newest) > 0 && l.newest.supersedes(l.splits[0].keyOf(m.Properties), m.QueueOffset):
		return superseded, nil
	case ask:
		if taken, err := l.set.o.Letters.Hold(ctx, l.name, m, d.blockingKey(m)); err != nil {
			return held, fmt.Errorf("%w at offset %d: %w", errPoison, m.QueueOffset, err)
		} else if taken {
			return held, nil
		}
	}
	return outgoing, nil
}

// blockingKey is nil where a refused message blocks nothing.
func (d *delivery) blockingKey(m *message.Message) []byte {
	if d.policy.Poison != streams.BlockKey {
		return nil
	}
	if key, _ := message.Property(m.Properties, d.policy.OrderingKey); key != nil {
		return key
	}
	return []byte{}
}

// send leaves in fates what is settled.
func (d *delivery) send(ctx context.Context) error {
	l := d.lane
	l.reach[d.track] = max(l.reach[d.track], d.from+int64(len(d.fates)))
	if len(d.out) == 0 {
		l.sure = l.sure || d.track == mainTrack
		return nil
	}
	accepted, err := d.turn.send(ctx, upstream.Batch{
		Source: d.turn.source(l.name, l.queue.Topic(), l.queue.ID(), d.track),
		Topic:  l.route.topic, Compression: upstream.Compression(d.policy.Compression), Messages: d.out,
	})
	d.counts.Sent = int64(len(d.out))
	if d.track == mainTrack {
		l.sure = accepted == len(d.out)
	}
	if accepted > 0 {
		l.arrivedBy(d.turn.ticket)
	}
	if accepted == len(d.out) {
		return nil
	}
	d.fates = d.fates[:d.out[accepted].QueueOffset-d.from]
	if rejected, ok := errors.AsType[*upstream.RejectedError](err); ok {
		if hold := l.set.o.Defer; hold != nil && !rejected.NotBefore.IsZero() {
			if err := hold(ctx, l.name, &d.read[len(d.fates)], rejected.NotBefore); err != nil {
				return err
			}
			d.fates = append(d.fates, held)
			return nil
		}
		return d.park(ctx, rejected.Reason)
	}
	d.counts.Failures++
	return nil
}

// arrivedBy notes which upstream takes the lane's messages.
func (l *lane) arrivedBy(t *ticket) {
	if t == l.via {
		return
	}
	if preferred := l.way.tickets[0]; l.via == preferred {
		preferred.link.failedOver()
	}
	l.log().Info("the lane has changed over", "from", l.via.link.name, "to", t.link.name)
	l.via, l.restarts = t, t.link.restarts.Load()
}

// errPoison marks the faults of a lane that cannot get past a refused message.
var errPoison = errors.New("cannot put a message aside")

// park makes a dead letter of the first message without a fate.
func (d *delivery) park(ctx context.Context, reason string) error {
	l, m := d.lane, &d.read[len(d.fates)]
	if err := l.set.o.Letters.Park(ctx, l.name, m, d.blockingKey(m), reason); err != nil {
		return fmt.Errorf("%w at offset %d, refused with %q: %w", errPoison, m.QueueOffset, reason, err)
	}
	d.fates = append(d.fates, parked)
	return nil
}

// settle counts the fates and moves the track past them.
func (d *delivery) settle(ctx context.Context) error {
	l := d.lane
	if !l.current() { // the offsets are other messages' by now
		return nil
	}
	var of [parked + 1]int64
	gap, run := streams.Gap{Cause: streams.Superseded}, d.from
	for i, f := range d.fates {
		at := d.from + int64(i)
		of[f]++
		if f == superseded {
			if gap.Count == 0 {
				gap.From = at
			}
			gap.To, gap.Count, gap.Bytes = at+1, gap.Count+1, gap.Bytes+int64(d.read[i].StoreSize)
		}
		if f != outgoing {
			run = at + 1
		} else if i+1 == len(d.fates) || d.fates[i+1] != outgoing {
			l.set.o.Streams.Acknowledged(l.name, l.queue, run, at+1)
		}
	}
	own := int64(len(d.fates)) - of[otherTrack]
	if d.track == liveTrack {
		l.ahead += own
	} else {
		l.ahead = max(l.ahead-of[otherTrack], 0)
	}
	c := &d.counts
	c.Forwarded, c.Filtered, c.Superseded, c.Held, c.Parked = of[outgoing], of[filtered], of[superseded], of[held], of[parked]
	d.turn.ticket.link.count(*c)
	l.count(*c, own)
	l.owed = &debt{gap, d.track, d.from + int64(len(d.fates))}
	return l.pay(ctx)
}

// pay records the loss that is owed, if any, and then moves on.
func (l *lane) pay(ctx context.Context) error {
	if l.owed == nil {
		return nil
	}
	if gap := l.owed.gap; gap.Count > 0 {
		gap.Topic, gap.Queue, gap.Upstream = l.queue.Topic(), l.queue.ID(), l.name
		if err := l.set.o.Streams.Lost(ctx, gap); err != nil {
			return fmt.Errorf("record %d %s messages: %w", gap.Count, gap.Cause, err)
		}
	}
	l.pass(l.owed.track, l.owed.to)
	l.owed = nil
	return nil
}
