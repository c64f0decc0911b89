package lanes

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	// tickWindow is the least window for live data under a linger. It takes the records of over 100 small messages.
	tickWindow = 48 << 10
	// maxCork bounds how long the requests of a tick wait for each other.
	maxCork = 32 * time.Millisecond
	// spaceCheck is how soon a linger ends when the store lacks space, which the waiting messages may occupy.
	spaceCheck = time.Second
	// limitParts keeps a linger to a quarter of a stream's limits, so that it causes no rejection and no expiry.
	limitParts = 4
)

// A tick holds back the new messages for one upstream, until the linger has passed since the last ones left or all together
// fill a batch. Their forwarders ask for no permit meanwhile, so the wait counts neither as lag nor as a round trip.
type tick struct {
	linger atomic.Int64 // a time.Duration

	mu      sync.Mutex // only the planner's lock is taken under it
	timer   *time.Timer
	left    time.Time // when it last let messages go
	waiting map[*forwarder]amount
	total   amount
	skipped amount // the part of total that the routes are known not to send; see skipped.go
	check   bool   // total may fill a batch, so the timer counts the skipped messages
}

// An amount is a number of messages and the bytes of their records.
type amount struct{ messages, bytes int64 }

func (a amount) plus(b amount) amount  { return amount{a.messages + b.messages, a.bytes + b.bytes} }
func (a amount) minus(b amount) amount { return amount{a.messages - b.messages, a.bytes - b.bytes} }

func (a amount) fills(batch spool.Limit) bool {
	return a.messages >= int64(batch.Messages) || a.bytes >= int64(batch.Bytes)
}

// awaited reports whether a message is a request or a reply.
func awaited(properties []byte) bool {
	return slices.ContainsFunc([]string{message.PropertyReplyToClient, message.PropertyCorrelationID, mqttprops.Response, mqttprops.Correlation},
		func(name string) bool { return bytes.Contains(properties, []byte(name)) })
}

// SuspendLinger sends all messages without a linger until resume is called.
func (s *Set) SuspendLinger() (resume func()) {
	s.hurried.Add(1)
	for _, sched := range s.plan.Load().schedulers {
		sched.tick.fire()
	}
	return func() { s.hurried.Add(-1) }
}

// sendLingering ends all lingers before a stop, and waits until working upstreams have their messages or the time is over.
// The host may never start again, and then only the linger would have lost them.
func (s *Set) sendLingering(ctx context.Context, deadline time.Time) {
	if s.o.Handover { // the successor sends them
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	woken := map[*forwarder]*scheduler{}
	for _, sched := range s.plan.Load().schedulers {
		if sched.tick.linger.Load() > 0 {
			s.spool.CatchUp()
		}
		for _, f := range sched.tick.fire() {
			woken[f] = sched
		}
	}
	for f, sched := range woken {
		cursor, due := cursorOf(f.queue, f.lane.upstream), f.due.Load()
		for cursor != nil && cursor.Offset() < due && !sched.down() && wake.Sleep(ctx, time.Millisecond) {
		}
	}
}

// markDue exempts the messages that the queue has now from the linger.
func (f *forwarder) markDue() {
	f.due.Store(f.queue.DispatchedMax())
	f.dueBytes.Store(f.queue.Tail().Bytes)
}

// awaitTick reports whether the messages that are not due may wait, and if so has the tick wake the forwarder. The
// spool's dispatcher calls it for each growth of the queue, so it does not take the forwarder's lock.
func (f *forwarder) awaitTick() bool {
	r := f.lane.route.Load()
	if r == nil {
		return false
	}
	s := r.schedulers[0]
	if via := f.via.Load(); via != nil {
		s = via.scheduler
	}
	k := &s.tick
	if k.linger.Load() == 0 {
		return false
	}
	p, batch := f.lane.set.o.Streams.Policy(f.queue.Topic()), s.settings.Load().Limit
	if p.Order == streams.LatestWins { // few of its messages will be sent, so they fill no batch
		batch = spool.Limit{Messages: math.MaxInt, Bytes: math.MaxInt}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	linger, due := time.Duration(k.linger.Load()), f.due.Load()
	before, now := k.waiting[f], amount{f.queue.DispatchedMax() - due, f.queue.Tail().Bytes - f.dueBytes.Load()}
	switch {
	case now.messages <= 0, f.lane.set.hurried.Load() > 0,
		p.Priority > 0, p.Ack == protocol.LevelUpstream, f.queue.MarkedEnd() > due,
		linger > min(cmp.Or(p.TTL, wake.Forever), cmp.Or(p.MaxAge, wake.Forever))/limitParts:
		return false
	case k.waiting == nil && k.restLocked() <= 0: // the first message after a pause
		k.left = time.Now()
		f.markDue()
		return false
	case k.waiting == nil:
		k.waiting = map[*forwarder]amount{}
		k.timer = time.AfterFunc(min(k.restLocked(), spaceCheck), func() {
			if k.isFull(s.settings.Load().Limit) || !k.extend(f.lane.set.spool) {
				s.sendTick()
			}
		})
	}
	k.waiting[f] = now
	k.total = k.total.plus(now).minus(before)
	switch {
	case k.total.messages >= cmp.Or(p.MaxMessages, math.MaxInt64)/limitParts, k.total.bytes >= p.MaxBytes/limitParts:
		k.fireLocked() // skipped messages take the stream's space too
	case now.fills(batch) && f.skipsNone.Load():
		k.fireLocked()
	case k.total.minus(k.skipped).fills(batch): // the dispatcher must not read messages
		k.check = true
		k.timer.Reset(0)
	}
	return true
}

// restLocked returns how much of the linger remains.
func (k *tick) restLocked() time.Duration {
	return time.Until(k.left.Add(time.Duration(k.linger.Load())))
}

// isFull reports whether the waiting messages that will be sent fill a batch.
func (k *tick) isFull(batch spool.Limit) bool {
	k.mu.Lock()
	if !k.check {
		k.mu.Unlock()
		return false
	}
	k.check = false
	timer, total, waiting := k.timer, k.total, maps.Clone(k.waiting)
	k.mu.Unlock()
	var skipped amount
	for f, all := range waiting {
		if f.lane.set.o.Streams.Policy(f.queue.Topic()).Order == streams.LatestWins { // few of them will be sent
			skipped = skipped.plus(all)
		} else {
			skipped = skipped.plus(f.countLingering(f.queue.DispatchedMax()))
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waiting == nil || k.timer != timer { // it has fired meanwhile
		return false
	}
	k.skipped = skipped
	return total.minus(skipped).fills(batch)
}

// holds reports whether a forwarder waits for the tick.
func (k *tick) holds(f *forwarder) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, waits := k.waiting[f]
	return waits
}

// extend starts the timer again and returns true, unless the linger is over or the store lacks space.
func (k *tick) extend(store *spool.Spool) bool {
	short := store.Shortage() > 0 || store.Writable() != nil
	k.mu.Lock()
	defer k.mu.Unlock()
	rest := k.restLocked()
	if short || rest <= 0 || k.waiting == nil {
		return false
	}
	if !k.check { // else the timer has been started
		k.timer.Reset(min(rest, spaceCheck))
	}
	return true
}

// setLinger also ends the current wait.
func (k *tick) setLinger(d time.Duration) {
	k.linger.Store(int64(d))
	k.fire()
}

// fire makes the waiting messages due, and returns the forwarders that it has woken.
func (k *tick) fire() []*forwarder {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.fireLocked()
}

func (k *tick) fireLocked() []*forwarder {
	if k.waiting == nil {
		return nil
	}
	k.timer.Stop()
	k.left = time.Now()
	woken := slices.Collect(maps.Keys(k.waiting))
	k.waiting, k.check = nil, false
	k.total, k.skipped = amount{}, amount{}
	for _, f := range woken {
		f.markDue()
		f.wake()
	}
	return woken
}

// sendTick fires the tick and joins its requests into one write for each connection. Drivers write on goroutines of
// their own, so the link stays corked for one more pause after the last batch has reached the sender.
func (s *scheduler) sendTick() {
	sender := s.sender.Load()
	if sender.Link != nil {
		defer sender.Link.Cork()()
	}
	woken, limit := s.tick.fire(), min(maxCork, time.Duration(s.tick.linger.Load())/4)
	runtime.Gosched() // on one processor, the batches then mostly need no pause but the last
	for pause, busy := time.Millisecond, len(woken) > 1; busy && pause < limit; pause *= 2 {
		busy = slices.ContainsFunc(woken, func(f *forwarder) bool { return f.woken.Load() }) || s.preparing()
		wake.Sleep(sender.life, pause)
	}
}

// preparing reports whether live data is on its way to the sender of a working upstream.
func (s *scheduler) preparing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, unsent := s.live.bytesInFlight(math.MinInt)
	return s.outage == nil && (unsent > 0 || !s.live.empty())
}
