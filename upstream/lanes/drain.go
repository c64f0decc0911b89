package lanes

import (
	"context"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

const (
	drainPoll = 100 * time.Millisecond
	drainIdle = 4 // pause between polls as a multiple of their duration, which grows with the number of topics
	// drainGapWait is longer than a gap record waits to be published. Records that wait after it are newer than the
	// drain, and a full stream of another upstream may make them without end.
	drainGapWait = 90 * time.Second
	confirmPause = time.Second
)

// Drain ends an upstream's back-off and waits until it has all messages that were accepted before the call. It
// returns the number of those that were undelivered. At a broker it also waits for what edges had to keep. It fails once
// the rest needs an operator, or waits behind refused messages with nothing else left to try.
func (s *Set) Drain(ctx context.Context, name string) (messages int64, err error) {
	k, err := s.scheduler(name)
	if err != nil {
		return 0, err
	}
	defer s.SuspendLinger()()
	d := &drain{set: s, name: name, began: time.Now()}
	if err := d.noteEnds(ctx); err != nil {
		return 0, err
	}
	for c, end := range d.ends {
		messages += max(end-c.Offset(), 0)
	}
	messages = max(messages, d.undelivered().Total)
	k.mu.Lock()
	k.cut = nil
	k.retryEverythingLocked()
	k.mu.Unlock()
	for {
		began := time.Now()
		if done, err := d.poll(ctx); err != nil {
			return 0, err
		} else if done && d.confirm(ctx, k.sender.Load().Confirm) {
			break
		}
		if !wake.Sleep(ctx, max(drainPoll, drainIdle*time.Since(began))) {
			return 0, ctx.Err()
		}
	}
	s.operating.Lock()
	defer s.operating.Unlock()
	s.releases[name] = release{how: drained, when: time.Now()}
	return messages, nil
}

// A drain waits for an upstream while producers may keep sending. It first waits for the messages that are in
// transit outside the queues, such as delayed ones, and then for the cursors to reach the queues' ends at that time.
type drain struct {
	set       *Set
	name      string
	began     time.Time
	ends      map[*spool.Cursor]int64
	settled   bool // ends include the messages that were outside the queues
	confirmed bool // the upstream has been asked for losses
}

// confirm reports whether the cursors have reached their ends after the upstream was checked. A check that finds a
// loss moves them back. check may be nil.
func (d *drain) confirm(ctx context.Context, check func(context.Context) error) bool {
	if check == nil || d.confirmed {
		return true
	}
	if d.confirmed, d.settled = check(ctx) == nil, false; !d.confirmed {
		wake.Sleep(ctx, confirmPause)
	}
	return false
}

func (d *drain) undelivered() undelivered.Summary {
	all := d.set.o.Host.Report().Undelivered
	if time.Since(d.began) > drainGapWait {
		all = all.Without(undelivered.GapRecord)
	}
	return all.For(d.name)
}

func (d *drain) noteEnds(ctx context.Context) error {
	if err := d.set.spool.AwaitDispatch(ctx); err != nil { // a stuck dispatcher must not pass for an empty backlog
		return err
	}
	d.ends = map[*spool.Cursor]int64{}
	for c := range d.set.cursors() {
		if c.Name() == d.name {
			d.ends[c] = c.Queue().DispatchedMax()
		}
	}
	return nil
}

func (d *drain) poll(ctx context.Context) (done bool, err error) {
	passed, orphan := d.passed() // first: a message that a cursor passes may become a dead letter
	left := d.undelivered()
	outside := left.Without(undelivered.Backlog, undelivered.Unsorted)
	switch {
	case outside.InTransit(), len(d.set.waitingEdges(d.name)) > 0:
		d.settled = false
		return false, nil
	case !d.settled:
		d.settled = true
		if err := d.noteEnds(ctx); err != nil {
			return false, err
		}
		return d.poll(ctx)
	case outside.Total > 0 && (passed || !left.InTransit()):
		return false, fmt.Errorf("%s is not drained: %w", d.name, outside.Err())
	case passed && orphan != "":
		return false, fmt.Errorf("no route leads from %s to %s; configure it again, or use transfer or discard", orphan, d.name)
	case !passed:
		return false, d.blocked()
	}
	return passed, nil
}

// passed reports whether all cursors with a lane have reached their ends. orphan is the topic of one without a
// lane that has not.
func (d *drain) passed() (passed bool, orphan string) {
	for c, end := range d.ends {
		switch topic := c.Queue().Topic(); {
		case d.set.plan.Load().rules.join(d.name, topic) && len(d.set.revived(d.name, c.Queue()))+len(d.set.replaysOf(d.name, c.Queue())) > 0:
			return false, ""
		case c.Offset() >= end || cursorOf(c.Queue(), d.name) != c:
			delete(d.ends, c)
		case d.set.plan.Load().rules.join(d.name, topic):
			return false, ""
		default:
			orphan = topic
		}
	}
	return true, orphan
}
