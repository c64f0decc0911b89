package lanes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// replayTurn is how long a job runs before its progress is saved, and another queue may have the upstream.
const replayTurn = 5 * time.Second

var (
	errTurnOver   = errors.New("the replay's turn is over")
	errNotResent  = errors.New("the upstream has not accepted the replayed messages")
	errReplayOver = errors.New("the replay was discarded")
)

// runReplays gives each upstream a goroutine for as long as it has jobs, until ctx ends.
func (s *Set) runReplays(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	for pause := wake.Forever; ; {
		wake.SleepOr(ctx, pause, s.replays.ordered)
		if ctx.Err() != nil {
			return
		}
		pause = wake.Forever
		for _, j := range s.replays.list() {
			pause = time.Second // a reload may bring another scheduler
			if sched := s.schedulerOf(j); sched != nil && !sched.replaying.Swap(true) {
				group.Go(func() { s.replayAll(ctx, sched) })
			}
		}
	}
}

// schedulerOf returns the scheduler for a job, or nil. It removes a job whose topic or cursor is gone.
func (s *Set) schedulerOf(j replayJob) *scheduler {
	if q := s.spool.LookupQueue([]byte(j.Topic), j.Queue); q != nil {
		for _, c := range q.Cursors() {
			if j.Life >= c.Life() && s.succeeds(c.Name(), j.Upstream, q) {
				return s.plan.Load().schedulers[c.Name()]
			}
		}
	}
	s.o.Logger.Warn("a replay has ended early, because its topic or its route was removed", "upstream", j.Upstream, "topic", j.Topic, "left", j.Left)
	s.replays.remove(j)
	s.saveReplayProgress()
	return nil
}

// saveReplayProgress only logs a failure. The jobs then repeat more after a restart.
func (s *Set) saveReplayProgress() {
	if err := s.replays.save(); err != nil {
		s.o.Logger.Debug("cannot save the progress of replays; retrying later", "err", err)
	}
}

// replayAll gives the oldest job of each queue a turn, until none is left or the scheduler is replaced.
func (s *Set) replayAll(ctx context.Context, sched *scheduler) {
	defer sched.replaying.Store(false)
	for failures := 0; ctx.Err() == nil && s.plan.Load().schedulers[sched.name] == sched; {
		found, progress := false, false
		for l, forwarders := range s.activeLanes() {
			for _, f := range forwarders {
				if jobs := s.replaysOf(l.upstream, f.queue); l.upstream == sched.name && len(jobs) > 0 {
					found, progress = true, f.replay(ctx, jobs[0]) || progress
				}
			}
		}
		switch {
		case !found:
			return
		case progress:
			failures = 0
			s.saveReplayProgress()
		default:
			wake.Sleep(ctx, min(sched.settings.Load().Backoff.Delay(failures), maxFaultPause))
			failures++
		}
	}
}

// A replayer runs one turn of a job.
type replayer struct {
	*Selector
	job       replayJob
	forwarder *forwarder

	letters    []deadletters.Letter
	superseded func(*message.Message) bool // may be nil
}

func (f *forwarder) newReplayer(j replayJob) (*replayer, error) {
	s, name := f.lane.set, f.lane.upstream
	x, err := s.Select(name, f.queue, j.Selection)
	if err != nil {
		return nil, err
	}
	letters, err := s.o.Letters.List(deadletters.Selection{Upstream: name, Topic: j.Topic})
	letters = slices.DeleteFunc(letters, func(l deadletters.Letter) bool { return l.Queue != j.Queue })
	return &replayer{Selector: x, job: j, forwarder: f, letters: letters, superseded: s.Superseded(name, f.queue)}, err
}

// replay gives a job a turn, and reports whether it has advanced. It waits until the cursor has passed all of its messages.
func (f *forwarder) replay(ctx context.Context, j replayJob) (advanced bool) {
	s := f.lane.set
	passed := func() bool {
		c := cursorOf(f.queue, f.lane.upstream)
		return c != nil && c.Offset() >= j.To
	}
	if !passed() {
		return false
	}
	r, err := f.newReplayer(j)
	if err != nil {
		return false // the status has the route's error
	}
	began := time.Now()
	err = r.Each(ctx, j.Next, j.To, func(ms []message.Message, next, gone int64) error {
		if time.Since(began) > replayTurn && r.job.Next > j.Next {
			return errTurnOver
		}
		return r.settle(ctx, r.outgoing(ms), next, gone)
	})
	// A table that was restored meanwhile gets the messages again from the cursor, and the job must last until then.
	if err == nil && r.AsksRows() {
		err = r.route.schedulers[0].sender.Load().Confirm(ctx)
	}
	switch {
	case err == nil && passed():
		s.replays.remove(j)
		f.log().Info("a replay is complete")
		f.wake()
		return true
	case err != nil && ctx.Err() == nil && !errors.Is(err, errTurnOver) && !errors.Is(err, errNotResent) && !errors.Is(err, errReplayOver):
		if j.failure == nil {
			f.log().Warn("cannot continue a replay; retrying", "err", err)
		}
		failure := *cmp.Or(j.failure, new(retryState)) // the status may be reading the former one
		r.job.failure = failure.with(began, err)
		s.replays.update(r.job)
	}
	return r.job.Next > j.Next
}

// outgoing returns those of the selected messages that the job sends, each with its stamp. Dead letters have a replay of their own.
func (r *replayer) outgoing(ms []message.Message) []message.Message {
	s, toMQTT := r.set, r.route.schedulers[0].sender.Load().MQTT
	out := ms[:0]
	for _, m := range ms {
		stored := m.Properties
		if r.job.Unchanged != bytes.HasPrefix(stored, streams.UnchangedMark) {
			continue
		}
		m.Properties = bytes.TrimPrefix(stored, streams.UnchangedMark)
		isLetter := slices.ContainsFunc(r.letters, func(l deadletters.Letter) bool {
			return l.Offset == m.QueueOffset || l.More > 0 && l.Offset < m.QueueOffset && m.QueueOffset <= l.Last
		})
		switch {
		case isLetter, !r.route.wants(&m), s.o.Sidecar.Expired(&m), toMQTT && s.hasExpired(&m):
		case r.superseded != nil && !r.job.Unchanged && r.superseded(&m):
		default:
			// An old value must not become the retained one.
			kept := message.AppendPropertiesIf(nil, m.Properties, func(name []byte) bool { return !toMQTT || string(name) != mqttprops.Retain })
			m.Properties = forward.AppendReplayStamp(kept, kept, r.host, numberOf(&m))
			out = append(out, m)
		}
	}
	return out
}

// settle sends the outgoing messages before an offset, and advances the job.
func (r *replayer) settle(ctx context.Context, ms []message.Message, next, gone int64) error {
	s, j := r.set, &r.job
	if gone > 0 { // the operator may be repairing a loss
		source := forward.Source{Topic: j.Topic, Queue: int(j.Queue)}
		r.route.schedulers[0].deliveries.Report(source, j.Next, next, forward.CauseUpstreamLost)
	}
	lacking, err := r.lacking(ctx, ms)
	if err != nil {
		return err
	}
	sent, err := r.send(ctx, lacking)
	if sent < len(lacking) {
		next = lacking[sent].QueueOffset
	}
	for i := 0; i < len(ms) && ms[i].QueueOffset < next; i++ {
		j.Left--
	}
	if next > j.Next {
		j.Next, j.failure = next, nil
	}
	if !s.replays.update(*j) {
		return errReplayOver
	}
	return err
}

// lacking leaves out the messages that a table has. The driver decides about the others, and about equal ones, when it stores them.
func (r *replayer) lacking(ctx context.Context, ms []message.Message) (lacking []message.Message, _ error) {
	if !r.AsksRows() || len(ms) == 0 {
		return ms, nil
	}
	counts, err := r.CountRows(ctx, ms)
	if errors.Is(err, forward.ErrRowsHidden) { // the driver reports the repeats
		return ms, nil
	}
	groups := map[uint64]int{}
	for _, c := range counts {
		groups[c.Group]++
	}
	for i, c := range counts {
		if c.Equal == 0 || groups[c.Group] > 1 {
			lacking = append(lacking, ms[i])
		}
	}
	return lacking, err
}

// send returns how many of some messages the upstream has accepted, or have become dead letters.
func (r *replayer) send(ctx context.Context, ms []message.Message) (sent int, _ error) {
	s, f, sched := r.set, r.forwarder, r.route.schedulers[0]
	for sent < len(ms) {
		part := ms[sent:]
		if sched.sender.Load().PacedBacklog {
			part = part[:min(len(part), releaseSize)]
			wake.Sleep(ctx, time.Duration(len(part))*time.Second/forward.BacklogRate)
		}
		result := s.resend(ctx, r.route.Upstream, part, resendOptions{track: r.job.track(), unrefused: true, shift: r.job.Shift})
		counts := Counts{Sent: int64(result.Accepted), Forwarded: int64(result.Accepted)}
		sent += result.Accepted
		rejected := forward.Rejection(result.Err)
		f.lane.count(sched, counts, counts.Sent)
		switch {
		case rejected == nil && result.Err != nil:
			if result.Blocked != nil && result.Blocked.Exhausted { // one new message may pass, to show who is at fault
				f.lane.exhaustedAfter.Store(int64(time.Since(s.opened)))
			}
			return sent, errNotResent // the scheduler reports why
		case rejected != nil:
			if err := f.park(ctx, &transmission{policy: s.o.Streams.Policy(r.job.Topic)}, &ms[sent], rejected); err != nil {
				return sent, err
			}
			f.lane.count(sched, Counts{Parked: 1}, 1)
			sent++
		}
	}
	return sent, nil
}
