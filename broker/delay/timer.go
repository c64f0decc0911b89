package delay

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A timer delivers messages at any time. It follows their queue, notes in the timer log when
// each is due, and reads those that come next back from the queue.
type timer struct {
	o        *Options
	releaser releaser
	room     room
	queue    *spool.Queue
	cursors  *timerCursors
	dir      string

	// mu is held for a step, and by whoever asks or saves.
	mu      longlock.Mutex
	log     *timerlog.Log
	soon    soon
	passed  passed
	read    int64 // queue offset below which units are in the log
	known   int64 // queue offset below which passed tells of messages that were read anew
	start   int64 // end of the queue when it was opened: a recall may be before it
	recalls recalls
	counts  *counts
	lap     lap
	trusted int64 // queue offset from which on copies are this broker's
	saved   progress

	prolonged prolonged

	newest recordID // the last record below read
	// overcounted says that copies were taken in whose originals had been counted, as after a crash while they were made.
	overcounted bool

	// What follows belongs to a step.
	records  spool.Records
	buf      []byte
	units    []timerlog.Unit
	messages []message.Message
	ready    []message.Message
	leaving  []*message.Message // that are delivered, as they waited
	props    []byte
	senders  senders

	saving  longlock.Mutex // held over a save; taken before mu
	check   *checkpoint
	foreign atomic.Pointer[foreign] // read without a lock, because a save may wait for slaves
	synced  time.Time
	wheel   bool // Apache's is still there

	waiting          atomic.Int64 // messages
	taken, delivered meter
	readTo           atomicOffset
	next             atomic.Int64 // when the next message is due, ms; 0 when none waits
}

func openTimer(o *Options) (*timer, error) {
	t := &timer{
		o: o, releaser: newReleaser(o), room: room{wake: wake.NewSignal()},
		queue: o.Spool.Queue(message.TopicWheelTimer, 0), dir: filepath.Join(o.Dir, "timer"),
		recalls: recalls{}, counts: openCounts(o), soon: soon{max: maxSoon}, cursors: newTimerCursors(o),
	}
	check, own, other, found, err := openCheckpoint(o.FS, filepath.Join(o.Dir, "config", "timercheck"), o.Logger)
	if err != nil {
		return nil, err
	}
	t.check, t.synced = check, time.Now()
	t.foreign.Store(&other)
	_, err = o.FS.Stat(filepath.Join(o.Dir, wheelFile))
	t.wheel = err == nil
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = t.begin(own, other, found)
	}
	if err != nil {
		return nil, errors.Join(err, check.close())
	}
	// The newest messages show a step back while no process ran.
	t.prolonged = prolonged{wall: o.Spool.Clock().Read().Wall, from: max(t.read-batchMessages, 0), to: t.read}
	return t, nil
}

// wheelFile is there when Apache's broker had the store since this one did.
const wheelFile = "timerwheel"

func (t *timer) begin(own *progress, other foreign, found bool) error {
	switch {
	case t.wheel && found:
		t.takeOver(own, other)
	case own != nil:
		return t.resume(own)
	default:
		t.passed = newPassed()
	}
	t.includeMarks()
	if t.known == 0 && !t.wheel && t.queue.Max() > t.queue.Min() {
		t.o.Logger.Error("cannot tell which delayed messages were delivered; delivering all that the log has", "messages", t.queue.Max()-t.queue.Min())
	}
	return t.rebuild()
}

// includeMarks adds the progress that released messages carry.
func (t *timer) includeMarks() { t.known = t.passed.include(t.known, t.cursors.spans(t.queue)) }

// takeOver makes Apache's progress this timer's: of the messages in its timer log those were
// delivered that were due before the time it had read to.
func (t *timer) takeOver(own *progress, other foreign) {
	t.passed = newPassed()
	t.passed.advance(timerlog.Unit{Due: other.readTime, Offset: 1<<63 - 1})
	t.known, t.trusted = min(other.offset, t.queue.Max()), t.queue.Max()
	if own != nil && own.passed.gone <= t.known {
		t.passed.gone = own.passed.gone
	}
	t.o.Logger.Info("continuing with the delayed messages of Apache's broker", "read to", time.UnixMilli(other.readTime), "offset", t.known)
}

// resume goes on from progress that was saved.
func (t *timer) resume(own *progress) (err error) {
	end := t.queue.Max()
	t.passed, t.known = own.passed.clone(), min(own.known, end)
	t.includeMarks()
	if own.known > end { // the log lost its end, and other messages take those places
		t.o.Logger.Error("the timer is beyond the end of its queue; moving it back", "from", own.known, "to", end)
		t.passed.gone = min(t.passed.gone, end)
		return t.rebuild()
	}
	inexact := t.o.Spool.Crashed() && len(t.counts.topics) > 0 || t.counts.topics[allLocalCopies] != nil
	if t.o.Sidecar && inexact { // stream limits need exact counts
		return t.rebuild()
	}
	t.log, err = timerlog.Open(t.o.FS, t.dir, own.synced, own.floor)
	if err != nil {
		return err
	}
	if have := t.log.Units(); have != own.units {
		if have == 0 { // slaves keep none
			t.o.Logger.Info("rebuilding the timer log, as after a promotion", "units", own.units)
		} else {
			t.o.Logger.Error("rebuilding the timer log, which is incomplete", "units", have, "want", own.units)
		}
		return t.rebuild()
	}
	t.read, t.start, t.saved = own.synced, end, *own
	t.newest = readID(t.o.Spool, t.queue, max(t.read-1, 0))
	t.readTo.Store(t.read)
	if err := t.recount(); err != nil {
		t.o.Logger.Error("cannot use the timer log; rebuilding it", "err", err)
		return t.rebuild()
	}
	return nil
}

// rebuild begins the timer log anew: all that waits is in the queue.
func (t *timer) rebuild() error {
	if err := t.o.FS.RemoveAll(t.dir); err != nil {
		return fmt.Errorf("remove the timer log: %w", err)
	}
	empty, err := timerlog.Open(t.o.FS, t.dir, 0, 0)
	if err != nil {
		return err
	}
	t.log, t.known = empty, max(t.known, t.read)
	t.read = max(t.queue.Min(), t.passed.gone)
	t.start = t.queue.Max()
	t.readTo.Store(t.read)
	t.soon = soon{max: t.soon.max, all: true}
	t.waiting.Store(0)
	t.counts.clear()
	t.overcounted = false
	t.saved = progress{synced: t.queue.Min()}
	return nil
}

// recount looks through the timer log for how many messages wait, and for recalls whose
// time has begun.
func (t *timer) recount() error {
	waiting := int64(0)
	var recalls []timerlog.Unit
	_, _, err := t.log.Next(1, func(u timerlog.Unit) bool {
		switch {
		case u.Recall && t.passed.stopsAt(u.Due):
			recalls = append(recalls, u)
		case !u.Recall && !t.passed.has(u):
			waiting++
		}
		return false
	})
	if err != nil {
		return err
	}
	t.waiting.Store(waiting)
	for len(recalls) > 0 {
		n, err := t.fetch(recalls)
		if err != nil {
			return err
		}
		for i := range t.messages {
			m := &t.messages[i]
			t.recalls.add(m.Properties, m.QueueOffset, readWait(m.Properties, m.QueueOffset, m.StoreTimestamp).Due)
		}
		recalls = recalls[n:]
	}
	return nil
}

// watch tells run that the queue grew.
func (t *timer) watch(ctx context.Context) error {
	for ctx.Err() == nil {
		at := t.queue.Max()
		t.room.wake.Notify()
		_ = t.queue.Wait(ctx, at)
	}
	return nil
}

// run delivers until ctx ends.
func (t *timer) run(ctx context.Context) error {
	trouble := backoff{o: t.o}
	for ctx.Err() == nil {
		rest, err := t.step(ctx)
		if pausing := trouble.after(err, "cannot deliver delayed messages; retrying"); pausing > 0 {
			wake.Sleep(ctx, pausing)
		} else if rest > 0 {
			wake.SleepOr(ctx, min(rest, recheck), t.room.wake)
		} else if rest < 0 {
			t.room.wake.Wait(ctx)
		}
	}
	return nil
}

// step takes in what came, delivers what is due and stores anew what has to move, each up
// to a batch. It returns how long there is nothing to do.
func (t *timer) step(ctx context.Context) (rest time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.o.Now().UnixMilli()
	more, err := t.takeIn(now)
	if t.read < t.start {
		return 0, err
	}
	if t.overcounted {
		return 0, t.rebuild()
	}
	rest, deliverErr := t.deliver(ctx, now)
	if deliverErr != nil { // there may be room only where files can go
		t.lap.last = time.Time{}
	}
	next, _ := t.soon.first()
	t.next.Store(next.Due)
	searching, searchErr := t.findProlonged()
	moved, moveErr := t.storeAnew(ctx)
	if more || searching || moved {
		rest = 0
	}
	err = errors.Join(err, deliverErr, searchErr, moveErr)
	if errors.Is(err, timerlog.ErrDamaged) {
		t.o.Logger.Error("cannot use the timer log; rebuilding it", "err", err)
		return 0, t.rebuild()
	}
	return rest, err
}

// free tells whether no message waits before a log offset, and asks for it.
func (t *timer) free(before int64) bool {
	return t.waiting.Load() == 0 && t.readTo.Load() >= t.queue.DispatchedMax() || t.room.ask(before)
}
