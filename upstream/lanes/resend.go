package lanes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Resend is deadletters.Options.Send. The lane renames and transforms the letters, and they are scheduled as live
// data, on a track of their own. It must not be called twice at once for one upstream and queue.
func (s *Set) Resend(ctx context.Context, name string, letters []message.Message, kind deadletters.Attempt) (accepted int, err error) {
	r := s.resend(ctx, name, letters, resendOptions{
		track: replayTrack, unrefused: kind == deadletters.FirstAttempt, once: kind == deadletters.TrialAttempt,
		automatic: kind == deadletters.TrialAttempt || kind == deadletters.RetryAttempt,
	})
	return r.Accepted, r.Err
}

// resendOptions say how messages go that are not read at a cursor.
type resendOptions struct {
	track     int
	unrefused bool
	once      bool
	automatic bool
	wanted    func() bool // may be nil; asked when a batch has its permit
	// shift is that of a replayJob, whose messages have their corrections already. They go as a backlog.
	shift int64
}

var errNotWanted = errors.New("the messages are no longer to be sent")

// resend returns the result of the last batch, with the accepted messages of all.
func (s *Set) resend(ctx context.Context, name string, letters []message.Message, o resendOptions) (r forward.Result) {
	var accepted int
	var err error
	for restarts := 0; accepted < len(letters) && err == nil; {
		r = s.resendBatch(ctx, name, letters[accepted:], o, r.Probe)
		accepted, err = accepted+r.Accepted, r.Err
		switch {
		case r.Blocked != nil && r.Blocked.OthersPass:
			wake.Sleep(ctx, max(r.Blocked.Pause, r.RetryAfter))
			err = ctx.Err()
		case r.Probe, errors.Is(err, forward.ErrNextTrial):
			err = nil
		case errors.Is(err, forward.ErrRestart) && restarts < freeRestarts:
			restarts, err = restarts+1, nil
		}
	}
	r.Accepted, r.Err = accepted, err
	return r
}

func (s *Set) resendBatch(ctx context.Context, name string, letters []message.Message, o resendOptions, probe bool) (result forward.Result) {
	topic := letters[0].Topic
	r, policy := s.plan.Load().route(name, topic), s.o.Streams.Policy(topic)
	if r == nil {
		return forward.Result{Err: fmt.Errorf("no route leads from %s to %s; configure one, or use 'sluice upstream transfer'", topic, name)}
	} else if r.err != nil {
		return forward.Result{Err: r.err}
	}
	independent := s.independent(s.spool.LookupQueue([]byte(topic), letters[0].QueueID))
	isJob := o.track >= forward.SelectionTrack
	sent := s.withPermit(ctx, r, independent, demand{class: classOf(policy), live: !isJob, backlog: isJob, trial: o.once}, func(t *transmission) {
		defer context.AfterFunc(ctx, t.cancel)()
		if o.wanted != nil && !o.wanted() {
			t.weigh(0, 0)
			result.Err = errNotWanted
			return
		}
		t.chooseLedger(r)
		if probe {
			t.limit.Messages, t.limit.Bytes, t.looksAhead = probeReach, probeReachBytes, true
		}
		if !isJob {
			_, result.Err = s.loadCorrections(t, r, o.track, letters)
		}
		if result.Err != nil {
			return
		}
		var b buffer
		reserve := func(bytes int) bool { return t.reserve(&b, bytes) }
		for i := 0; i < min(len(letters), t.limit.Messages) && b.bytes < t.limit.Bytes; i++ {
			err := b.add(&letters[i], r.Transform, &t.corrections, s, reserve)
			if i == 0 && errors.Is(err, lanerule.ErrNoMemory) { // the caller waits for another permit
				t.weigh(0, 0)
				result.Probe = probe
				return
			} else if i == 0 && err != nil {
				result.Err = &forward.RejectedError{Reason: err.Error()}
				return
			} else if err != nil || !t.admit(&b, i == 0, compressionOf(policy)) {
				break
			}
		}
		if t.refusal != nil {
			result.Err = fmt.Errorf("%w: the message at offset %d cannot go to %s now: %s", forward.ErrUnavailable, letters[0].QueueOffset, name, t.refusal.reason)
			return
		}
		for i := range b.out {
			b.out[i].QueueOffset += o.shift
		}
		t.outgoing = len(b.out)
		t.weigh(b.bytes, b.bytes)
		batch := r.batch(t.owner.source(name, topic, letters[0].QueueID, o.track), policy, b.out)
		batch.Unrefused, batch.Probe, batch.OwnSeries = o.unrefused, probe, t.entry.independent()
		batch.Once, batch.KeepsContent = o.once, o.track == replayTrack
		batch.Automatic = o.automatic
		batch.KeepKeyOrder = batch.KeepKeyOrder || policy.Order == streams.LatestWins
		result = t.start(batch).Wait()
		t.complete(result)
		if result.Accepted > 0 {
			s.timestamps.Delivered(&t.corrections, letters[result.Accepted-1].QueueOffset+1)
		}
	})
	if !sent {
		result.Err = fmt.Errorf("%w: %s is %s", forward.ErrUnavailable, name, r.schedulers[0].status().State)
	}
	return result
}

// A waiter is a client that blocks for a single permit.
type waiter struct {
	woken   wake.Signal
	permits chan *transmission
	done    chan struct{} // closed when the waiter has no more use for a permit

	independent bool
}

func (w *waiter) ownsQueue() bool { return w.independent }

func (w *waiter) wake() { w.woken.Notify() }

func (w *waiter) use(_ context.Context, t *transmission) {
	select {
	case w.permits <- t:
		w.wake()
		<-w.done
	default:
	}
}

// withPermit calls send with a permit for the route. It returns false if none comes within StallAfter, or a reload
// has removed the route's scheduler.
func (s *Set) withPermit(ctx context.Context, r *route, independent bool, d demand, send func(*transmission)) bool {
	ctx, cancel := context.WithTimeout(ctx, r.schedulers[0].settings.Load().StallAfter)
	defer cancel()
	w := &waiter{wake.NewSignal(), make(chan *transmission, 1), make(chan struct{}), independent}
	defer close(w.done)
	all := newEntries(r, w)
	for ctx.Err() == nil && s.plan.Load().schedulers[r.Upstream] == r.schedulers[0] {
		wake.SleepOr(ctx, min(all.enqueue(d), time.Second), w.woken)
		select {
		case t := <-w.permits:
			all.withdraw()
			send(t)
			return true
		default:
		}
	}
	all.withdraw()
	return false
}
