package lanes

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	// Between two live batches a backlog has the forwarder for this long.
	minLivePause = 100 * time.Millisecond
	maxLivePause = 400 * time.Millisecond
	// maxFaultPause bounds the back-off after a local error.
	maxFaultPause = 5 * time.Second
	// pollPause is the wait for something that sends no notification.
	pollPause = 100 * time.Millisecond
)

// A forwarder sends one local queue to one upstream, or to its failover upstreams. A sidecar has tens of
// thousands, so an idle one has no goroutine and few bytes.
//
// Each event ends in planLocked, which decides what to send next and enqueues the forwarder for that.
// The cursor moves only past settled messages. So a crash sends again what was in flight, and what was
// settled since the cursors were last saved or recorded (progress.go).
type forwarder struct {
	lane            *lane
	queue           *spool.Queue
	woken           atomic.Bool
	interrupted     atomic.Bool              // by a start, a reload, a rewind or a fail-over; see demand
	revivalStuck    atomic.Bool              // see noteRevival
	bounded         atomic.Bool              // the last sweep has tracked nearly all keys, so its backlog cannot keep growing
	revivalReported atomic.Int64             // the sequence before which reportRevived has been done
	shown           atomic.Pointer[snapshot] // nil if there is nothing unusual to show
	via             atomic.Pointer[entry]    // that got the last acknowledgement; nil without an activity

	due, dueBytes atomic.Int64 // the queue's end and Tail.Bytes at the last markDue
	lingering     skipCount
	skipsNone     atomic.Bool // the route has sent all of a long batch, and skipped no message since

	// mu is held over disk I/O, but never while a sender runs. Use lock and unlock.
	mu        longlock.Mutex
	watch     spool.Watch
	loaded    *spool.Cursor // the cursor of the last activity, which had no splits
	*activity               // nil while the forwarder is unlocked and has nothing to do or remember
}

// activity is the state of a forwarder that is not idle.
type activity struct {
	position
	overtaking *overtaking // nil until the first split is considered
	route      *route
	entries    entries
	timer      *time.Timer
	lag        lag
	notBefore  time.Time   // of the next batch
	fault      *retryState // local errors
	owed       *unrecorded

	last      [2]*transmission      // by track: the newest batch in flight
	halted    [2]bool               // by track: the next batch must wait until none is in flight
	probes    [2]bool               // by track: the sender has asked for a probe
	lookahead [2]*forward.Lookahead // by track: and for a distant message with it
	probed    probedValues
	sweeps    [2]*sweep   // by track, under latest-wins
	blockers  [2]*blocker // by track
	starting  bool        // a batch is being read or given to the sender
	dormant   bool        // the last plan found no backlog, and no failure to remember
	paused    bool        // by an operator's action
	liveNext  bool        // a permit for live data is meant for the live track
	restarts  uint8       // consecutive results with forward.ErrRestart
	sentVia   *entry      // that got the last batch, if the route has several upstreams
	stayUntil time.Time   // the next batch belongs to an experiment there

	// After a rejection, the messages in flight behind it are wasted. So their number is limited to
	// the messages that were settled since the rejection before.
	settledRun  int64 // since the last rejection
	maxInFlight int64 // 0: no limit

	roundReach int // messages that are read for a batch, or 0 for no limit; see cutToRound
}

func newForwarder(l *lane, q *spool.Queue) *forwarder {
	f := &forwarder{lane: l, queue: q}
	f.watch.Grown = f.wake
	f.watch.Postpone(f.awaitTick)
	return f
}

func (f *forwarder) log() *slog.Logger {
	return f.lane.set.o.Logger.With("upstream", f.lane.upstream, "topic", f.queue.Topic(), "queue", f.queue.ID())
}

// wake has the forwarder plan again soon.
func (f *forwarder) wake() {
	if !f.woken.Swap(true) {
		f.lane.set.planner.push(f)
	}
}

// planIfFree plans, unless the forwarder is locked. Then the holder of the lock does so; see unlock.
func (f *forwarder) planIfFree(ctx context.Context) {
	if f.mu.TryLock() {
		f.activate()
		f.planLocked(ctx)
		f.unlock()
	}
}

func (f *forwarder) lock() {
	f.mu.Lock()
	f.activate()
}

func (f *forwarder) activate() {
	if f.activity == nil {
		f.activity = &activity{position: position{cursor: f.loaded}, dormant: true}
	}
}

// unlock releases mu, and the activity if it holds nothing. It queues the forwarder again if a planner may
// have found it locked.
func (f *forwarder) unlock() {
	if f.dormant && f.idleLocked() && !f.paused && f.timer == nil && f.overtaking == nil && f.owed == nil {
		f.loaded, f.activity = f.cursor, nil
		f.via.Store(nil)
	}
	f.mu.Unlock()
	if f.woken.Load() {
		f.lane.set.planner.push(f)
	}
}

// planLocked enqueues the forwarder for its next batch, or has it wait for an event.
func (f *forwarder) planLocked(ctx context.Context) {
	f.woken.Store(false)
	if f.starting || ctx.Err() != nil {
		return
	}
	again, err := f.enqueueLocked(ctx)
	if err != nil {
		again = f.faultLocked(err)
	}
	f.publishLocked()
	switch {
	case again == wake.Forever && f.timer != nil:
		f.timer.Stop()
		f.timer = nil
	case again == wake.Forever:
	case again <= 0:
		f.wake()
	case f.timer == nil:
		f.timer = time.AfterFunc(again, f.wake)
	default:
		f.timer.Reset(again)
	}
}

// faultLocked records a local error, and returns the pause before the next attempt.
func (f *forwarder) faultLocked(err error) time.Duration {
	if f.fault == nil {
		f.fault = new(retryState)
		logFault(f.log(), err)
	}
	f.fault.add(time.Now(), err)
	pause := min(f.settings().Backoff.Delay(f.fault.failures-1), maxFaultPause)
	f.notBefore = time.Now().Add(pause)
	f.entries.withdraw()
	return pause
}

func (f *forwarder) settings() *Upstream { return f.via.Load().scheduler.settings.Load() }

func (f *forwarder) idleLocked() bool { return !f.starting && f.last == [2]*transmission{} }

// enqueueLocked returns when it must run again if nothing else happens.
func (f *forwarder) enqueueLocked(ctx context.Context) (again time.Duration, err error) {
	f.dormant = false
	if f.followLocked(f.lane.route.Load()); f.route == nil || f.paused || !f.current() && !f.idleLocked() {
		f.entries.withdraw()
		f.dormant = f.route == nil
		return wake.Forever, nil
	}
	if wait := time.Until(f.notBefore); wait > 0 {
		return wait, nil
	}
	if err := f.prepareLocked(ctx); err != nil {
		return 0, err
	}
	policy, end := f.lane.set.o.Streams.Policy(f.queue.Topic()), f.queue.DispatchedMax()
	f.endSweepsLocked(policy)
	ready := end
	if next := f.nextSpan(mainTrack, end).from; next >= f.due.Load() && next < end && f.openSplit() == nil && f.awaitTick() {
		ready = next
	}
	f.lag.observe(f.cursor.Offset(), ready)
	if again, err = f.steer(policy, end); err != nil || again <= 0 {
		return again, err
	}
	allowed := f.allowedEnd(ready)
	if allowed < ready || f.cursor.Offset() > end { // the latter while the topic is being deleted
		again = min(again, pollPause)
	}
	main, live := f.nextSpan(mainTrack, allowed), f.nextSpan(liveTrack, allowed)
	f.queue.Unwatch(&f.watch)
	paced := f.via.Load().scheduler.sender.Load().PacedBacklog // then each new message lets one go
	if live.empty() && (main.empty() || f.openSplit() != nil || paced) && (!f.queue.Watch(end, &f.watch) || !f.current()) {
		again = 0
	}
	d, wait := f.demandLocked(policy, main, live, end)
	if !d.live && !d.backlog {
		if d.unsent == 0 {
			f.interrupted.Store(false)
		}
		if f.cursor.Offset() >= end {
			f.dropBlockersLocked()
		}
		if failing := f.entries.withdraw(); f.idleLocked() {
			f.fault, f.dormant = nil, !failing && f.via.Load() == &f.entries[0] && f.cursor.Offset() == end
		}
		return again, nil
	}
	d.overtakes, d.interrupted = f.liveNext, f.interrupted.Swap(false)
	if left := time.Until(f.stayUntil); left > 0 && f.sentVia != nil {
		rest, _ := f.sentVia.enqueue(d, false)
		return min(again, wait, rest, left), nil
	}
	return min(again, wait, f.entries.enqueue(d)), nil
}

// demandLocked classifies the next batches as live data or backlog, and returns when that may change.
func (f *forwarder) demandLocked(p *streams.Policy, main, live span, end int64) (d demand, again time.Duration) {
	d, again, f.liveNext = demand{class: classOf(p), unsent: f.unsent(end), fronts: [...]int64{main.from, live.from}}, wake.Forever, false
	switch o := f.overtaking; {
	case main.empty():
		d.live, f.liveNext = !live.empty(), true
	case live.empty() || o.newest.full():
		d.live = !f.lag.behind || end-f.cursor.Offset() <= fewMessages || f.sweepsKeepUp(p)
		d.backlog = !d.live || f.settings().FreshShare == 0
	case o.newest != nil && !o.mainKnown: // old values with an unknown outcome must not arrive after new ones
		d.live = true
	case f.probes[liveTrack]:
		d.live, f.liveNext = true, true
	case f.probes[mainTrack], o.liveRefused: // the backlog may show that the upstream works
		d.backlog = true
	case f.via.Load().sendable(d.unsent) == 0: // the backlog has no use for its share
		d.live, f.liveNext = true, true
	case f.last[liveTrack] != nil:
		d.backlog = true
	case time.Now().Before(o.liveDue):
		d.backlog, again = true, time.Until(o.liveDue)
	default:
		d.backlog, d.live, f.liveNext = true, true, true
	}
	return d, again
}

// nextSpan returns the offsets that the next batch of a track may take.
func (f *forwarder) nextSpan(track int, end int64) span {
	last, from := f.last[track], int64(0)
	if last != nil {
		from = last.to
	}
	s := f.spanFrom(track, from, end)
	switch {
	case last == nil:
	case f.halted[track], track == mainTrack && s.in != nil && s.in.whole():
		s.to = s.from
	case last.previous == nil && last.entry.scheduler.tick.linger.Load() > 0: // a tick need not wait for the one before
	case !last.full && s.to-s.from < fewMessages: // like Nagle's algorithm: a trickle waits for the acknowledgement
		s.to = s.from
	}
	if w := f.sweeps[track]; w != nil && last != nil {
		s.to = min(s.to, w.to)
	}
	if f.maxInFlight > 0 && !f.probes[track] {
		s.to = min(s.to, f.spanFrom(track, 0, end).from+f.maxInFlight)
	}
	return s
}

// followLocked switches to a new route, or to none.
func (f *forwarder) followLocked(r *route) {
	switch {
	case r == f.route:
	case r == nil:
		f.queue.Unwatch(&f.watch)
		f.fault = nil
	case f.route == nil || r.topic != f.route.topic || !slices.Equal(r.schedulers, f.route.schedulers):
		f.entries.withdraw()
		f.entries, f.sentVia = newEntries(r, f), nil
		f.via.Store(&f.entries[0])
	}
	if f.route = r; r == nil && f.idleLocked() {
		f.resetLocked()
	}
}

// resetLocked drops what the forwarder knows about its queue. It continues as after a restart.
func (f *forwarder) resetLocked() {
	f.setKeyed(false)
	f.endSweepsLocked(nil)
	if f.probed.cursor != cursorOf(f.queue, f.lane.upstream) { // otherwise the sender still knows those probes
		f.probed = probedValues{}
	}
	f.loaded = nil
	f.position, f.overtaking, f.owed, f.lag = position{}, nil, nil, lag{behind: true}
}

// current reports whether the forwarder's cursor is still the spool's. A deleted topic loses its cursors,
// and its offsets restart at zero.
func (f *forwarder) current() bool {
	return f.cursor != nil && f.cursor == cursorOf(f.queue, f.lane.upstream)
}

func cursorOf(q *spool.Queue, name string) *spool.Cursor {
	for _, c := range q.Cursors() {
		if c.Name() == name {
			return c
		}
	}
	return nil
}

// prepareLocked loads the position if necessary, and moves it past messages that need no sending.
func (f *forwarder) prepareLocked(ctx context.Context) (err error) {
	set := f.lane.set
	if !f.current() {
		f.resetLocked()
		if f.cursor, err = set.spool.Cursor(f.lane.upstream, f.queue, set.resumeOffset(f.route.rule, f.queue)); err == nil {
			err = f.loadSplits()
		}
		if err != nil {
			f.resetLocked()
			return fmt.Errorf("cannot load the position: %w", err)
		}
	}
	if err := f.recordLossLocked(ctx); err != nil {
		return err
	}
	f.advance(mainTrack, min(set.o.Streams.Floor(f.queue), f.queue.DispatchedMax()))
	if err := f.skipDeletedLocked(ctx); err != nil {
		return err
	}
	for s := f.spanFrom(mainTrack, 0, openEnd); s.in != nil && s.in.whole() && !s.empty(); s = f.spanFrom(mainTrack, 0, openEnd) {
		f.advance(mainTrack, s.to)
	}
	if err := f.recallKeys(ctx); err != nil {
		return err
	}
	return f.route.err
}

// advance moves a track past settled messages.
func (f *forwarder) advance(track int, to int64) {
	if f.live != nil {
		f.live.Advance(to) // for the main track too, so that the live cursor retains nothing
	}
	if track == mainTrack && to > f.cursor.Offset() {
		f.cursor.Advance(to)
		f.lane.set.o.Streams.Passed(f.queue)
	}
}
