package lanes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// freeRestarts is how often in a row a batch is sent again without a pause after forward.ErrRestart.
const freeRestarts = 3

// maxStay is how long the next step of an experiment waits for its upstream, before any of the route may have the queue.
const maxStay = 5 * time.Second

// unrecorded is a loss that must be in a gap record before its track may advance to an offset.
type unrecorded struct {
	gap   streams.Gap
	track int
	to    int64
}

// settleLocked moves the track past the messages of a batch that need no further attempt. If those are
// not all, the track's later batches are void and it starts again when they have ended.
func (f *forwarder) settleLocked(ctx context.Context, t *transmission, r forward.Result, void bool) {
	t.cutShort = true
	if !void && f.current() { // otherwise the offsets belong to other messages by now
		err := f.acceptLocked(ctx, t, r)
		f.recordProgressLocked(t)
		if err != nil && ctx.Err() == nil {
			f.faultLocked(err)
		} else if len(t.fates) > 0 {
			f.fault = nil
		} else if r.Blocked != nil { // the restarts have led to a response
			f.fault, f.restarts = nil, 0
		}
		t.cutShort, f.probes[t.track] = err != nil || r.Err != nil, r.Probe && err == nil
		f.lookahead[t.track], f.stayUntil = r.Lookahead, time.Time{}
		if errors.Is(r.Err, forward.ErrNextTrial) {
			f.entries.withdraw()
			f.stayUntil = time.Now().Add(r.RetryAfter + maxStay)
		}
		f.noteProbed(t, r.Probed)
		f.sweeps[t.track].settled(r)
		f.trackBlockerLocked(t, r)
	} else if void {
		f.lane.count(t.entry.scheduler, Counts{Sent: int64(t.outgoing)}, 0)
	}
	if o := f.overtaking; o != nil && t.track == mainTrack {
		if t.outgoing > 0 { // skipping a message does not settle an earlier attempt to send it
			o.mainKnown = !t.cutShort || r.Blocked != nil // a refused message cannot arrive later
		}
		o.liveRefused = false
	} else if o != nil && !void {
		o.liveRefused = r.Blocked != nil
	}
	if f.halted[t.track] = f.halted[t.track] || t.cutShort; f.last[t.track] == t {
		f.last[t.track], f.halted[t.track] = nil, false
	}
	t.previous = nil
	close(t.settled)
}

// acceptLocked cuts the batch's fates to those that are settled, and accounts for them.
func (f *forwarder) acceptLocked(ctx context.Context, t *transmission, r forward.Result) (err error) {
	counts := Counts{Sent: int64(t.outgoing)}
	if t.looksAhead {
		counts.Sent = min(counts.Sent, 1)
	}
	if r.Accepted > 0 {
		f.acknowledgedBy(t.entry)
	}
	if r.Accepted > 0 && t.full {
		f.lane.noteFullBatch(t)
	}
	switch rejected := forward.Rejection(r.Err); {
	case errors.Is(r.Err, forward.ErrUnwanted):
		counts.Sent = 0
		for i := range t.fates {
			if t.fates[i] == outgoing {
				t.fates[i] = filtered
			}
		}
	case r.Accepted == t.outgoing:
		if f.settledRun += int64(len(t.fates)); f.maxInFlight > 0 {
			f.maxInFlight += int64(len(t.fates))
		}
	case rejected != nil:
		t.cutAfter(r.Accepted)
		f.maxInFlight = 0
		if !r.Remembered {
			f.maxInFlight = max(f.settledRun+int64(len(t.fates)), 1)
		}
		f.settledRun, f.restarts = 0, 0
		err = f.parkNext(ctx, t, rejected)
	case r.SetAside > 0:
		err = f.setAside(ctx, t, r.SetAside)
	case r.Probe, errors.Is(r.Err, forward.ErrNextTrial):
		t.cutAfter(r.Accepted)
	case errors.Is(r.Err, forward.ErrRestart):
		t.cutAfter(r.Accepted)
		if f.restarts = min(f.restarts+1, freeRestarts+1); f.restarts > freeRestarts {
			err = r.Err // shown as a stall for as long as it lasts
		}
	default:
		t.cutAfter(r.Accepted)
		counts.Failures++
	}
	if r.Accepted > 0 {
		f.lane.set.timestamps.Delivered(&t.corrections, t.from+int64(len(t.fates)))
	}
	local := f.accountLocked(ctx, t, counts, r)
	if local != nil && errors.Is(err, forward.ErrRestart) {
		return local // or logFault would take it for part of a recovery
	}
	return errors.Join(local, err)
}

// logFault logs why a forwarder pauses. forward.ErrRestart is part of an ordinary recovery.
func logFault(log *slog.Logger, err error) {
	if errors.Is(err, forward.ErrRestart) {
		log.Info("pausing the queue before sending again", "reason", err)
	} else {
		log.Error("cannot forward the queue; retrying", "err", err)
	}
}

// cutAfter drops the fates from the first outgoing message on that was not accepted.
func (t *transmission) cutAfter(accepted int) {
	t.fates = t.fates[:slices.IndexFunc(t.fates, func(f fate) bool {
		if f == outgoing {
			accepted--
		}
		return accepted < 0
	})]
}

// acknowledgedBy records which upstream has accepted messages.
func (f *forwarder) acknowledgedBy(e *entry) {
	f.restarts = 0
	via := f.via.Load()
	if e.scheduler == via.scheduler {
		return
	}
	for i := range f.entries {
		if e == &f.entries[i] {
			if via == &f.entries[0] {
				via.scheduler.countFailover()
			}
			f.log().Info("forwarding has switched upstreams", "from", via.scheduler.name, "to", e.scheduler.name)
			f.via.Store(e)
			f.interrupted.Store(true)
		}
	}
}

// setAside reads the first n outgoing messages again, and hands them to the dead letters, which send them by themselves.
func (f *forwarder) setAside(ctx context.Context, t *transmission, n int) error {
	if n < t.outgoing {
		t.cutAfter(n)
	}
	fates, part := t.fates, span{from: t.from, to: t.from + int64(len(t.fates))}
	t.fates = nil
	b := takeBuffer(part)
	defer b.free()
	_, err := b.fill(f.lane.set.read, f.queue, part, t.limit)
	for i := range b.read {
		if fates[i] == outgoing {
			fates[i], b.out = held, append(b.out, b.read[i])
		}
	}
	if len(b.out) == 0 {
		return err // messages that are gone are accounted for by the next batch
	}
	if err := f.lane.set.o.Letters.SetAside(ctx, f.lane.upstream, b.out); err != nil {
		return fmt.Errorf("%w at offset %d, within a run of refusals: %w", errPoison, t.from, err)
	}
	t.fates = fates[:len(b.read)]
	return nil
}

// parkNext reads the first message without a fate again, and parks it.
func (f *forwarder) parkNext(ctx context.Context, t *transmission, rejected *forward.RejectedError) error {
	m, err := f.readOne(t.from + int64(len(t.fates)))
	if m == nil {
		return err // a message that is gone is accounted for by the next batch
	}
	return f.park(ctx, t, m, rejected)
}

// park hands m, the first message without a fate, to the dead letters.
func (f *forwarder) park(ctx context.Context, t *transmission, m *message.Message, rejected *forward.RejectedError) (err error) {
	letters := f.lane.set.o.Letters
	fate := parked
	if rejected.NotBefore.IsZero() {
		err = letters.Park(ctx, f.lane.upstream, m, blockingKey(t.policy, m), rejected)
	} else {
		fate = held
		err = letters.Defer(ctx, f.lane.upstream, m, rejected.NotBefore)
	}
	if err != nil {
		return fmt.Errorf("%w at offset %d, refused with %s: %w", errPoison, m.QueueOffset, redact.Quote(rejected.Reason), err)
	}
	t.fates = append(t.fates, fate)
	return nil
}

// blockingKey returns the key that a rejection of m blocks, or nil if it blocks none.
func blockingKey(p *streams.Policy, m *message.Message) []byte {
	if p.Poison != streams.BlockKey {
		return nil
	}
	if key, _ := message.Property(m.Properties, p.OrderingKey); key != nil {
		return key
	}
	return []byte{}
}

// accountLocked counts the fates and moves the track past them.
func (f *forwarder) accountLocked(ctx context.Context, t *transmission, c Counts, r forward.Result) error {
	var of [parked + 1]int64
	gap, run := streams.Gap{Cause: streams.Superseded}, t.from
	for i, fate := range t.fates {
		at := t.from + int64(i)
		if of[fate]++; fate == superseded {
			if gap.Count == 0 {
				gap.From = at
			}
			gap.To, gap.Count, gap.Bytes = at+1, gap.Count+1, gap.Bytes+int64(t.superseded[gap.Count])
		}
		if fate != outgoing {
			run = at + 1
		} else if !r.Unconfirmed && (i+1 == len(t.fates) || t.fates[i+1] != outgoing) {
			f.lane.set.o.Streams.Acknowledged(f.lane.upstream, f.queue, run, at+1)
		}
	}
	own := int64(len(t.fates)) - of[otherTrack]
	if t.track == liveTrack {
		f.ahead += own
	} else {
		f.ahead = max(f.ahead-of[otherTrack], 0)
		t.refundSkipped(own, of[outgoing])
	}
	c.Forwarded, c.Filtered, c.Superseded, c.Held, c.Parked = of[outgoing], of[filtered], of[superseded], of[held], of[parked]
	c.Expired = of[expired]
	if skips := of[local]+of[filtered] > 0; skips || own > fewMessages {
		f.skipsNone.Store(!skips)
	}
	f.lane.count(t.entry.scheduler, c, own)
	if t.mayRepeat(r) && of[outgoing] == int64(len(t.fates)) && f.owed == nil && f.live == nil {
		f.cursor.AdvanceLazily(t.from + of[outgoing])
		f.lane.set.o.Streams.Passed(f.queue)
		return nil
	}
	if f.owed != nil && gap.Count == 0 { // of the other track
		f.advance(t.track, t.from+int64(len(t.fates)))
		return nil
	}
	if err := f.recordLossLocked(ctx); err != nil {
		return err
	}
	f.owed = &unrecorded{gap, t.track, t.from + int64(len(t.fates))}
	return f.recordLossLocked(ctx)
}

// mayRepeat reports whether it does no harm if a crash returns the accepted messages to the backlog. A stream's limit
// would count them, and report as lost what has arrived.
func (t *transmission) mayRepeat(r forward.Result) bool {
	return r.InCursor && !r.Unconfirmed && len(t.route.schedulers) == 1 && t.policy.Unlimited()
}

// recordLossLocked writes the gap record that is owed, if any, and then advances its track.
func (f *forwarder) recordLossLocked(ctx context.Context) error {
	if f.owed == nil {
		return nil
	}
	if gap := f.owed.gap; gap.Count > 0 {
		gap.Topic, gap.Queue, gap.Upstream = f.queue.Topic(), f.queue.ID(), f.lane.upstream
		f.lane.set.addPeriod(&gap, f.queue)
		if err := f.lane.set.o.Streams.Lost(ctx, gap); err != nil {
			return fmt.Errorf("cannot record %d %s messages: %w", gap.Count, gap.Cause, err)
		}
	}
	f.advance(f.owed.track, f.owed.to)
	f.owed = nil
	return nil
}

// pauseLive gives the backlog its share of the forwarder's time after a live batch that took so long.
func (f *forwarder) pauseLive(took time.Duration) {
	if f.overtaking == nil || !f.current() {
		return
	}
	share := max(f.settings().FreshShare, 0.01)
	pause := min(time.Duration(float64(took)*(1-share)/share), maxLivePause)
	if f.spanFrom(liveTrack, 0, f.queue.DispatchedMax()).empty() {
		pause = max(pause, minLivePause)
	}
	f.overtaking.liveDue = time.Now().Add(pause)
}
