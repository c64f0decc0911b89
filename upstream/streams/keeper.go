package streams

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// roundEvery is the time between rounds while messages wait and nothing happens.
	roundEvery = time.Second
	// groupsEvery takes its place while sends wait for local groups to consume.
	groupsEvery = 50 * time.Millisecond
	// roundPause is the least time between rounds; it grows with the number of queues.
	roundPause, pausePerQueue = 20 * time.Millisecond, 10 * time.Microsecond

	// A stream that is over a limit gives up a part more than it must, within these bounds:
	// each time costs a write of the ledger.
	slackPart, slackBytes, slackMessages = 32, 4 << 20, 4096
)

// Run keeps the limits and publishes gaps until ctx ends. Sends that wait are answered then.
func (t *Table) Run(ctx context.Context) error {
	context.AfterFunc(ctx, func() { close(t.stopped) })
	gaps := wake.NewSignal()
	var group sync.WaitGroup
	group.Go(func() { t.runKeeper(ctx, gaps) })
	group.Go(func() { t.runPublisher(ctx, gaps) })
	group.Wait()
	t.work.Lock()
	defer t.work.Unlock()
	t.creditArrivals()
	t.ledger.unsaved = t.ledger.unsaved || t.ledger.lagging
	if err := errors.Join(t.ledger.flush(), t.timeline.save()); err != nil {
		t.log.Warn("cannot save the state of the streams; a restart uses the last saved one", "err", err)
	}
	return nil
}

// runKeeper does rounds. With nothing held it sleeps until something happens.
func (t *Table) runKeeper(ctx context.Context, gaps wake.Signal) {
	for ctx.Err() == nil {
		next := time.Now().Add(t.round())
		t.shedAhead(ctx)
		if t.ledger.read().due(t.o.Now()) > 0 {
			gaps.Notify()
		}
		t.awaitRound(ctx, next)
	}
}

// awaitRound returns when a round is due or requested. A round visits every queue, so traffic within the
// limits causes only one for each roundEvery, when other housekeeping wakes the process anyway.
func (t *Table) awaitRound(ctx context.Context, due time.Time) {
	earliest := time.Now().Add(roundPause + time.Duration(len(t.all()))*pausePerQueue)
	if !wake.SleepOr(ctx, min(time.Until(due), wake.Until(roundEvery)), t.wake) {
		select {
		case <-t.wake:
		case <-t.traffic:
		case <-time.After(time.Until(due)):
		case <-ctx.Done():
		}
	}
	t.await(ctx, nil, time.Until(earliest))
	t.wake.Clear()
	t.traffic.Clear()
}

// noteTrafficLocked requests a round because messages have entered or left s. It comes at once if a limit depends on it.
func (t *Table) noteTrafficLocked(s *Stream) {
	p := s.Policy()
	short := func(age time.Duration) bool { return age > 0 && age < clock.Precision*roundEvery }
	if !p.fits(s.held) || s.overdueLocked() || short(p.TTL) || short(p.MaxAge) || len(p.RetainFor) > 0 || t.spool.Shortage() > 0 {
		t.wake.Notify()
	} else {
		t.traffic.Notify()
	}
}

// round takes stock and gives up what the policies say. It returns when the next one is due.
func (t *Table) round() time.Duration {
	t.work.Lock()
	defer t.work.Unlock()
	_, end, _ := t.spool.Extent()
	t.timeline.Mark(end)
	t.noteDamage()
	skipsDue := t.noteSkips(saveSkipsEvery)
	err := t.takeStock()
	t.creditArrivals()
	oldest, expiryErr := t.expireAll()
	err = cmp.Or(err, expiryErr)
	for _, s := range t.layout.Load().streams {
		err = cmp.Or(err, t.trim(s))
	}
	err = cmp.Or(err, t.retireDrained(), t.ledger.flush())
	if t.started {
		err = cmp.Or(err, t.timeline.keep(oldest))
	}
	t.started = true

	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil && t.trouble == nil {
		t.log.Error("cannot enforce the streams' limits; retrying", "err", err)
	}
	t.trouble = err
	next := cmp.Or(skipsDue, time.Hour)
	if t.retaining { // nothing announces a step of the clock
		next = min(next, wake.Until(wake.IdleInterval))
	}
	for _, s := range t.layout.Load().streams {
		if s.room.c != nil && len(s.Policy().RetainFor) > 0 {
			s.room.raise() // who still waits asks for another signal
			next = groupsEvery
		} else if s.held.messages > 0 || err != nil {
			next = min(next, roundEvery)
		}
	}
	return next
}

// takeStock brings all accounts up to date. Called with work held.
func (t *Table) takeStock() (err error) {
	left := countAtOnce
	for _, a := range t.all() {
		t.followGroups(a)
		surveyErr := t.survey(a)
		n, countErr := t.count(a, left)
		left, err = left-n, cmp.Or(err, surveyErr, countErr)
	}
	if left == 0 {
		t.wake.Notify()
	}
	return err
}

// noteAges tells each stream the residence time of its oldest message, and returns the longest that is certain.
func (t *Table) noteAges() (longest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := map[*Stream]int64{}
	for _, a := range t.list {
		if at, ok := first[a.stream]; !ok || a.first < at {
			first[a.stream] = a.first
		}
	}
	for s, at := range first {
		was := s.overdueLocked()
		if s.oldest = t.Age(at); was && !s.overdueLocked() {
			s.relievedLocked()
		}
		longest = max(longest, s.oldest.Certain)
	}
	return longest
}

func (s *Stream) is(other *Stream) bool { return s == other }

// trim brings a stream that drops its oldest within its limits. Nothing goes by an estimate.
func (t *Table) trim(s *Stream) error {
	p := s.Policy()
	var sure amount
	t.mu.Lock()
	if p.WhenFull == DropOldest && !p.fits(s.held) {
		for _, a := range t.list {
			if a.stream == s && a.read {
				sure = sure.plus(amount{a.held.messages, a.exact})
			}
		}
	}
	t.mu.Unlock()
	if p.fits(sure) {
		return nil
	}
	p = t.agreed(s).limits()
	if p.fits(sure) {
		return nil
	}
	sure = sure.plus(amount{min(p.MaxMessages/slackPart, slackMessages), min(p.MaxBytes/slackPart, slackBytes)})
	c, err := t.oldest(s.is, func(_ int64, sofar amount) bool { return !p.fits(sure.minus(sofar)) })
	return cmp.Or(t.giveUp(c, Overflowed), err)
}
