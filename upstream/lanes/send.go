package lanes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

// use reads a batch, sends it, and settles it after the earlier batches of its track.
func (f *forwarder) use(ctx context.Context, t *transmission) {
	t.chooseLedger(f.lane.route.Load())
	f.lock()
	if f.starting { // for a permit of another upstream
		f.unlock()
		return
	}
	f.starting = true
	b := f.readLocked(ctx, t)
	if b == nil {
		f.starting = false
		f.planLocked(ctx)
		f.unlock()
		return
	}
	divert := f.divertLocked(t)
	f.unlock()

	// A batch that ends without reaching the sender, as one of traces can, must hold back the next one itself.
	reachesSender := t.unprepared == nil && f.queue.Topic() != message.TopicTrace
	pipelined := !t.serial && reachesSender
	divert()
	began := time.Now()
	pending := f.start(t, b)
	pipelined = pipelined && !t.settlesFirst(pending)
	rest := f.lane.set.pacer.restAfter(time.Since(began))
	if t.track == liveTrack || t.policy.Ack == protocol.LevelUpstream { // in the latter case producers wait for it
		rest = 0
	}
	f.lock()
	f.cutToRound(t, pending)
	f.notBefore = later(f.notBefore, time.Now().Add(rest))
	if pipelined {
		f.starting = false
		f.planLocked(ctx)
	}
	f.unlock()

	result, void := t.wait(pending)
	f.recordSkips(t, result.Err)
	f.reportPastBarrier(t, result)
	f.trackExhaustion(t, result)
	f.lock()
	defer f.unlock()
	f.settleLocked(ctx, t, result, void)
	if t.track == liveTrack {
		f.pauseLive(time.Since(began))
	}
	if !pipelined {
		f.starting = false
	}
	f.planLocked(ctx)
}

// wait returns the result of the batch once the earlier ones are settled. void means that one of those was
// cut short, so this batch will be sent again whatever its result.
func (t *transmission) wait(pending forward.Pending) (r forward.Result, void bool) {
	if t.previous != nil {
		if t.outgoing == 0 {
			t.awaitOthers()
		}
		<-t.previous.settled
		void = t.previous.cutShort
	}
	r = pending.Wait()
	if void {
		r = forward.Result{}
	}
	t.complete(r)
	return r, void
}

// filterReach is how many messages a route with a filter reads for each one that a round trip carries.
const filterReach = 16

// readLocked returns the messages of t, or nil if there are none. It releases mu while it waits for
// conflicting batches.
func (f *forwarder) readLocked(ctx context.Context, t *transmission) *buffer {
	track := mainTrack
	if t.live && f.liveNext {
		track, t.limit.Messages = liveTrack, min(t.limit.Messages, liveBatch)
	}
	for other := f.conflict(t, track); other != nil; other = f.conflict(t, track) {
		f.unlock()
		t.awaitOthers()
		<-other.settled
		f.lock()
	}
	if track == mainTrack && t.sender.PacedBacklog && f.current() {
		t.limit.Messages = min(t.limit.Messages, t.entry.sendable(f.unsent(f.queue.DispatchedMax())))
	}
	if t.limit.Messages == 0 || !f.maySend(t, track) || ctx.Err() != nil {
		t.weigh(0, 0)
		return nil
	}
	t.span, t.route = f.nextSpan(track, f.allowedEnd(f.queue.DispatchedMax())), f.route
	t.barrier = f.barrier()
	t.policy = f.lane.set.o.Streams.Policy(f.queue.Topic())
	f.endSweepsLocked(t.policy)
	if t.policy.Order != streams.LatestWins {
		f.markDue()
	} else if !t.empty() && !f.sweepLocked(t) {
		t.weigh(0, 0)
		return nil
	}
	if t.entry.scheduler.tick.linger.Load() > 0 { // the next linger may begin while the sender is busy
		f.queue.Unwatch(&f.watch)
		f.queue.Watch(f.due.Load(), &f.watch)
	}
	t.previous, t.settled = f.last[track], make(chan struct{})
	t.backlog = t.to-t.from > fewMessages
	t.limit.Messages = min(t.limit.Messages, cmp.Or(f.roundReach, t.limit.Messages))
	if t.sender.BatchLimit != nil {
		t.maxOutgoing = t.sender.BatchLimit()
		read := t.maxOutgoing
		if f.route.Selector != nil {
			read *= filterReach
		}
		t.limit.Messages = min(t.limit.Messages, cmp.Or(read, t.limit.Messages))
	}
	t.looksAhead, f.probes[track] = f.probes[track], false
	if t.looksAhead {
		t.limit.Messages, t.limit.Bytes, t.maxOutgoing = probeReach, probeReachBytes, 0
	} else if !t.sparse && t.entry.scheduler.tick.linger.Load() > 0 {
		f.reachPastSkipped(t)
	}
	b := takeBuffer(t.span)
	err := f.fill(ctx, t, b)
	if err != nil && t.previous == nil && len(t.fates) == 0 {
		f.faultLocked(err)
	}
	// A message that needs attention is handled when it is the first unsettled one.
	f.halted[track] = t.previous != nil && (err != nil || len(t.fates) == 0) || t.apart > 0
	if t.refusal != nil || len(t.fates) > 0 {
		f.trackUnpaidLocked(t)
	}
	if len(t.fates) == 0 {
		t.weigh(0, 0)
		b.free()
		return nil
	}
	t.full, t.outgoing = t.from+int64(len(t.fates)) < t.to, len(b.out)
	t.to, f.last[track] = t.from+int64(len(t.fates)), t
	if o := f.overtaking; o != nil {
		o.reach[track] = max(o.reach[track], t.to)
	}
	if t.looksAhead && t.outgoing > 0 && f.lookahead[track] != nil {
		f.addDistant(ctx, t, b)
	}
	unused := len(b.copied) / len(b.read) * (len(b.read) - len(t.fates))
	t.weigh(max(len(b.copied)-unused, b.bytes), b.bytes) // a template can make more than was read
	return b
}

// conflict returns a batch that must be settled before the permit is used, or nil.
func (f *forwarder) conflict(t *transmission, track int) *transmission {
	for _, other := range f.last {
		if other == nil {
			continue
		}
		overtakesOldValues := track == liveTrack && other.track == mainTrack && f.overtaking != nil && f.overtaking.newest != nil
		if other.entry != t.entry || other.sender != t.sender || overtakesOldValues {
			return other
		}
	}
	return nil
}

// maySend reports whether the plan for which the permit was issued still holds.
func (f *forwarder) maySend(t *transmission, track int) bool {
	if f.paused || f.route == nil || f.route != f.lane.route.Load() || f.route.err != nil || !f.current() || f.owed != nil || f.fault != nil && time.Now().Before(f.notBefore) {
		return false
	}
	if o := f.overtaking; track == liveTrack && o != nil && o.newest != nil && !o.mainKnown && !f.nextSpan(mainTrack, f.queue.DispatchedMax()).empty() {
		return false
	}
	for i := range f.entries {
		if &f.entries[i] == t.entry {
			f.entries[:i].withdraw()
			f.entries[i+1:].withdraw()
			return true
		}
	}
	return false
}

// fill reads messages into b and decides their fates. If there is an error, it concerns the first message
// without a fate.
func (f *forwarder) fill(ctx context.Context, t *transmission, b *buffer) error {
	if t.empty() {
		return nil
	}
	limit := t.readLimit()
	found := b.findRecords(f.lane.set.read, f.queue, t.span, limit)
	if b.records.Bytes() > limit.Bytes && !t.enlarge(b.records.Bytes()) {
		b.records.Release()
		return nil // the queue gets another permit when memory is free
	}
	goneTo, err := b.copyRecords(f.queue, t.span, found)
	switch {
	case !f.current():
		return nil
	case err != nil:
		return err
	case len(b.read) > 0:
		return f.judge(ctx, t, b)
	case t.previous != nil:
		return nil
	}
	from := max(t.from, f.lane.set.o.Streams.Floor(f.queue))
	f.owed = &unrecorded{track: t.track, to: goneTo}
	// Both tracks pass the holes in a partial split. Only the main track reports them.
	if from < goneTo && (t.track == mainTrack || t.in.whole()) {
		f.log().Error("messages are gone from the spool before they were forwarded", "from", from, "to", goneTo)
		f.owed.gap = streams.Gap{From: from, To: goneTo, Count: goneTo - from, Cause: f.causeOfHole(goneTo)}
	}
	return f.recordLossLocked(ctx)
}

// maxHoldingTime bounds how long one batch hands messages to the dead letters, each with a flush.
const maxHoldingTime = 250 * time.Millisecond

// judge decides the fates of as many messages as the permit allows.
func (f *forwarder) judge(ctx context.Context, t *transmission, b *buffer) error {
	if ok, err := f.lane.set.loadCorrections(t, t.route, t.track, b.read); !ok {
		return err
	}
	began, letters := time.Now(), f.lane.set.o.Letters.Concerns(f.lane.upstream, f.queue.Topic())
	var newest newest
	if f.overtaking != nil && t.track == liveTrack && !f.overtaking.newest.full() {
		newest = f.overtaking.newest
	}
	reserve := func(bytes int) bool { return t.reserve(b, bytes) }
	replayedTo := f.replayedTo()
	t.fates = make([]fate, 0, len(b.read))
	for i := range b.read {
		m := &b.read[i]
		full := b.bytes > t.limit.Bytes || t.prepaid || len(b.out) == t.limit.Messages || t.maxOutgoing > 0 && len(b.out) == t.maxOutgoing
		if i > 0 && (full || letters && time.Since(began) > maxHoldingTime) {
			break
		}
		fate, err := f.fateOf(ctx, t, m, letters)
		if err != nil {
			return err
		}
		switch fate {
		case superseded:
			t.superseded = append(t.superseded, m.StoreSize)
			if newest != nil { // it supersedes nothing, but recallKeys would need space for its key
				newest.note(t.in.keySource().of(m), 0)
			}
		case outgoing:
			if t.sparse && !reserve(len(m.Body)) {
				return nil
			}
			if m.QueueOffset < replayedTo {
				m.Properties = forward.AppendReplayStamp(slices.Clip(m.Properties), m.Properties, t.owner.deliveries.Edge(), numberOf(m))
			}
			if err := b.add(m, t.route.Transform, &t.corrections, f.lane.set, reserve); errors.Is(err, lanerule.ErrNoMemory) {
				return nil // the queue gets another permit when memory is free
			} else if err != nil {
				if len(b.out) > 0 || t.previous != nil { // it is parked when the messages before it are settled
					return nil
				}
				return f.park(ctx, t, m, &forward.RejectedError{Reason: err.Error()})
			}
			if !t.admit(b, i == 0, compressionOf(t.policy)) {
				return nil
			}
			if newest != nil {
				newest.note(t.in.keySource().of(m), m.QueueOffset)
			}
		}
		t.fates = append(t.fates, fate)
	}
	return nil
}

func (f *forwarder) fateOf(ctx context.Context, t *transmission, m *message.Message, askLetters bool) (fate, error) {
	if t.in.track(m.Properties) != t.track {
		return otherTrack, nil
	}
	return f.fateOnTrack(ctx, t, m, askLetters)
}

func (f *forwarder) fateOnTrack(ctx context.Context, t *transmission, m *message.Message, askLetters bool) (fate, error) {
	switch o := f.overtaking; {
	case !t.route.wants(m):
		if localOnly(m.Properties) {
			return local, nil
		}
		return filtered, nil
	case f.lane.set.o.Sidecar.Withholds(m):
		return filtered, nil
	case t.sender.MQTT && f.lane.set.hasExpired(m):
		return expired, nil
	case t.track == mainTrack && o != nil && len(o.newest) > 0 && o.newest.supersedes(f.splits[0].keySource().of(m), m.QueueOffset):
		return superseded, nil
	case f.probed.supersede(t.policy, m), f.sweptAway(t, m):
		return superseded, nil
	case askLetters:
		taken, err := f.lane.set.o.Letters.Hold(ctx, f.lane.upstream, m, blockingKey(t.policy, m))
		if err != nil {
			return held, fmt.Errorf("%w at offset %d: %w", errPoison, m.QueueOffset, err)
		}
		if taken {
			return held, nil
		}
	}
	return outgoing, nil
}

// divertLocked returns a function that reports the messages which another upstream of the route may have
// too. The function may block, so it is called without mu.
func (f *forwarder) divertLocked(t *transmission) func() {
	if len(f.entries) == 1 || f.sentVia == t.entry || t.unprepared != nil {
		return func() {}
	}
	f.sentVia = t.entry
	all, name, q := f.entries, f.lane.upstream, f.queue
	from := [...]int64{f.cursor.Offset(), f.spanFrom(liveTrack, 0, q.DispatchedMax()).from}
	return func() {
		for i := range all {
			if s := all[i].scheduler; s != t.owner {
				for track, offset := range from {
					s.deliveries.Divert(s.source(name, q.Topic(), q.ID(), track), offset)
				}
			}
		}
	}
}

// start gives the batch to the sender and frees its memory.
func (f *forwarder) start(t *transmission, b *buffer) forward.Pending {
	defer b.free()
	if t.outgoing == 0 {
		return forward.Result{}
	}
	batch := t.route.batch(t.owner.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), t.track), t.policy, b.out)
	if sharing, r, at := t.sender.Sharing, t.route, b.out[0].PhysicalOffset; sharing != nil && batch.Source.For == "" {
		batch.Peers = func() map[string]bool { return f.lane.set.peers(sharing, r, f.queue.Topic(), at) }
	}
	batch.Continues, batch.Probe, batch.Borrowed = t.previous != nil, t.looksAhead, t.borrowed
	batch.MaySetAside = t.policy.Poison != streams.BlockKey && t.policy.Order != streams.LatestWins
	batch.KeepsContent = true
	batch.LeftoversFull = !f.lane.set.o.Letters.HasLeftoverSpace()
	if f.queue.Topic() != message.TopicTrace {
		batch.OwnSeries = t.entry.independent()
		batch.MayShorten, batch.Backlog = true, t.backlog
		return t.start(batch)
	}
	if n, err := t.sender.QueuesOf(t.ctx, t.route.topic); n == 0 {
		return traces{forward.Result{Err: cmp.Or(err, forward.ErrUnwanted)}}
	}
	return traces{t.start(batch)}
}

// traces is a batch of message traces in flight.
type traces struct{ forward.Pending }

// Wait implements forward.Pending.
func (t traces) Wait() forward.Result {
	r := t.Pending.Wait()
	if r.Accepted == 0 && forward.Forbidden(r.Err) {
		r.Err = forward.ErrUnwanted
	}
	return r
}

// batch returns messages with the settings of the route and of their stream.
func (r *route) batch(source forward.Source, p *streams.Policy, ms []message.Message) forward.Batch {
	b := forward.Batch{
		Source: source, Topic: r.topic, Messages: ms, Transform: r.transformText(),
		Compression: compressionOf(p),
		KeyProperty: p.OrderingKey, Unordered: p.Order == streams.OrderNone,
		MayProbe: true, KeepKeyOrder: p.Poison == streams.BlockKey, Preferred: r.schedulers[0].deliveries,
	}
	if p.Order != streams.OrderQueue {
		b.OrderingKey = p.OrderingKey
	}
	return b
}

func compressionOf(p *streams.Policy) forward.Compression {
	return cmp.Or(forward.Compression(p.Compression), forward.Auto)
}

// errPoison marks the errors of a forwarder that cannot get past a rejected message.
var errPoison = errors.New("cannot put a message aside")
