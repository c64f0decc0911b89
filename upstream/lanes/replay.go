package lanes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// ledgerWriters is the number of queues whose delivery state is saved at once, so that they share flushes.
const ledgerWriters = 32

// Replay sends the messages that the spool has stored since a time to an upstream again, and returns their
// number. topics is a pattern as of path.Match; empty means all. Any upstream but a table stores them again even if it
// still has them. The replay is durable on return.
func (s *Set) Replay(ctx context.Context, name, topics string, since time.Time) (messages int64, err error) {
	sched, err := s.scheduler(name)
	if err != nil {
		return 0, err
	}
	sender := sched.sender.Load()
	if sender.Rows != nil {
		return s.orderJobs(ctx, replayJob{Upstream: name}, topics, since)
	}
	s.operating.Lock()
	defer s.operating.Unlock()
	chosen, err := s.forwardersToReplay(name, topics)
	if err != nil {
		return 0, err
	}
	resume, err := s.pause(chosen)
	defer resume()
	if err != nil {
		return 0, err
	}
	targets := map[*forwarder]int64{}
	for _, f := range chosen {
		from, err := s.spool.SearchByTime(f.queue, since.UnixMilli(), false)
		if err != nil {
			return 0, err
		}
		from = max(from, s.o.Streams.Floor(f.queue))
		at, end := f.snapshot().position, f.queue.Max()
		if at.cursor != nil && (from < at.cursor.Offset() || at.live != nil && from < at.live.Offset()) {
			targets[f] = min(from, at.cursor.Offset())
			messages += end - targets[f] - at.backlog(end)
		}
	}
	return messages, s.rewind(targets, func(f *forwarder, from int64) {
		f.restartSources(from, true)
		if sender.Tally == nil { // a table behind a broker knows a message by the time that it had at first
			f.correctFrom(from)
		}
	})
}

// ReplaySelection is Replay for the messages of a selection. With unchanged, it sends those that on_change has kept local instead.
func (s *Set) ReplaySelection(ctx context.Context, name, topics string, selection Selection, unchanged bool) (messages int64, err error) {
	if _, err := s.scheduler(name); err != nil {
		return 0, err
	}
	return s.orderJobs(ctx, replayJob{Upstream: name, Selection: selection, Unchanged: unchanged}, topics, time.Time{})
}

// orderJobs makes a job like the model for each queue that has messages for it, of those stored since a time. That may be zero.
func (s *Set) orderJobs(ctx context.Context, model replayJob, topics string, storedSince time.Time) (messages int64, err error) {
	if err := s.spool.AwaitDispatch(ctx); err != nil {
		return 0, err
	}
	chosen, err := s.forwardersToReplay(model.Upstream, topics)
	if err != nil {
		return 0, err
	}
	var jobs []replayJob
	starts := map[*forwarder]int64{}
	for _, f := range chosen {
		// An upstream may have no place for these topics, which only the forwarder finds out. A table has one for gap records.
		if topic := f.queue.Topic(); forward.Implicit(topic) && (topic != forward.GapTopic || storedSince.IsZero()) {
			continue
		}
		var from int64
		if !storedSince.IsZero() {
			if from, err = s.spool.SearchByTime(f.queue, storedSince.UnixMilli(), false); err != nil {
				return 0, err
			}
		}
		starts[f] = max(from, s.o.Streams.Floor(f.queue), f.queue.Min())
		j, err := f.planJob(ctx, model, starts[f])
		if err != nil {
			return 0, err
		}
		if j.Left > 0 {
			jobs, messages = append(jobs, j), messages+j.Left
		}
	}
	if err := s.checkReceiver(ctx, jobs); err != nil {
		return 0, err
	}
	if err := s.replays.save(jobs...); err != nil {
		return 0, err
	}
	for f, from := range starts {
		for track := 0; track < replayTrack && !storedSince.IsZero(); track++ { // a selection does not cover a range of offsets
			s.o.Edge.Ledger(model.Upstream).ResolveFrom(forward.Source{Topic: f.queue.Topic(), Queue: int(f.queue.ID()), Track: track}, from)
		}
	}
	return messages, nil
}

// receiverCheckTimeout lets an operator order a replay while its upstream is away.
const receiverCheckTimeout = 10 * time.Second

// checkReceiver applies forward.Features.CheckReplay to the topics of some jobs, of which those of one topic are adjacent.
func (s *Set) checkReceiver(ctx context.Context, jobs []replayJob) error {
	ctx, cancel := context.WithTimeout(ctx, receiverCheckTimeout)
	defer cancel()
	for i, j := range jobs {
		r := s.plan.Load().route(j.Upstream, j.Topic)
		if r == nil || i > 0 && jobs[i-1].Topic == j.Topic || r.schedulers[0].sender.Load().CheckReplay == nil {
			continue
		}
		if err := r.schedulers[0].sender.Load().CheckReplay(ctx, r.topic); err != nil {
			return err
		}
	}
	return nil
}

// planJob counts the messages of a job from an offset on, and narrows it to them. It leaves out what is still to be sent anyway.
func (f *forwarder) planJob(ctx context.Context, j replayJob, from int64) (replayJob, error) {
	at := f.snapshot().position
	if at.cursor == nil {
		return j, nil
	}
	j.Topic, j.Queue, j.Life = f.queue.Topic(), f.queue.ID(), at.cursor.Life()
	to := at.cursor.Offset()
	if j.Unchanged {
		to = f.queue.DispatchedMax()
	} else if at.live != nil {
		to = max(to, at.live.Offset())
	}
	r, err := f.newReplayer(j)
	if err != nil {
		return j, err
	}
	err = r.Each(ctx, from, to, func(ms []message.Message, _, _ int64) error {
		if ms = r.outgoing(ms); len(ms) == 0 {
			return nil
		}
		if j.Left == 0 {
			j.From, j.Next = ms[0].QueueOffset, ms[0].QueueOffset
		}
		j.To = ms[len(ms)-1].QueueOffset + 1
		j.Left += int64(len(ms))
		return nil
	})
	return j, err
}

// forwardersToReplay returns those that lead from some topics to an upstream. It fails if there is none.
func (s *Set) forwardersToReplay(name, topics string) (chosen []*forwarder, err error) {
	if _, err := path.Match(topics, ""); err != nil {
		return nil, fmt.Errorf("%w: topic pattern %q: %w", ErrUnknown, topics, err)
	}
	preferred := map[string]bool{} // of the lanes that fail over to it
	for l, forwarders := range s.activeLanes() {
		if matches, _ := path.Match(topics, l.topic); !matches && topics != "" {
			continue
		}
		if l.upstream == name {
			chosen = append(chosen, forwarders...)
		} else if r := l.route.Load(); r != nil && slices.Contains(r.Failover, name) {
			preferred[l.upstream] = true
		}
	}
	if chosen == nil && len(preferred) > 0 {
		return nil, fmt.Errorf("%w: no route prefers %s; to send its failover traffic again, replay %s", ErrUnknown, name,
			strings.Join(slices.Sorted(maps.Keys(preferred)), " and "))
	}
	if chosen == nil {
		return nil, fmt.Errorf("%w: no route leads from a topic %q to %s", ErrUnknown, cmp.Or(topics, "*"), name)
	}
	return chosen, nil
}

// unreplayable counts the messages of unresolved ranges that no replay can reach.
func (s *Set) unreplayable(ranges []forward.Range) (messages int64) {
	for _, r := range ranges {
		if !r.Unresolved {
			continue
		}
		if q := s.spool.LookupQueue([]byte(r.Source.Topic), int32(r.Source.Queue)); q != nil && r.Source.Spooled() {
			r.To = min(r.To, max(s.o.Streams.Floor(q), q.Min()))
		}
		messages += max(r.Messages(), 0)
	}
	return messages
}

// rewind durably moves paused forwarders back and ends their splits. It then calls finish for each with
// the offset that it has reached.
func (s *Set) rewind(targets map[*forwarder]int64, finish func(f *forwarder, from int64)) error {
	cursors := make(map[*spool.Cursor]int64, len(targets))
	for f, from := range targets {
		q, name := f.queue, f.lane.upstream
		if c := cursorOf(q, name); c != nil {
			cursors[c] = max(from, s.o.Streams.Floor(q), q.Min())
			if ledger := s.o.Edge.Ledger(name); ledger != nil { // first, because a crash would leave no trace of the old offset
				ledger.Rewinding(forward.Source{Topic: q.Topic(), Queue: int(q.ID())}, cursors[c], c.Offset())
			}
		}
	}
	if err := s.spool.RewindCursors(cursors); err != nil {
		return fmt.Errorf("cannot move the cursors back: %w", err)
	}
	var group errgroup.Group
	group.SetLimit(ledgerWriters)
	for f := range targets {
		c := cursorOf(f.queue, f.lane.upstream)
		if c == nil {
			continue
		}
		group.Go(func() error {
			s.o.Streams.Passed(f.queue)
			file := s.splitsFile(f.lane.upstream, f.queue)
			saved, err := state.LoadValue[splitsFile](file)
			if err == nil && len(saved.Splits) > 0 {
				saved.Splits = nil
				err = file.Save(state.JSON(saved))
			}
			if err == nil {
				finish(f, c.Offset())
			}
			return err
		})
	}
	return group.Wait()
}

// restartSources tells the ledgers that the queue goes again from an offset, all of it on the main track.
// A Sluice broker skips whatever is below a source's cursor, even a message that first went another way.
// So the main sources need a new epoch: those of failover upstreams always, the preferred one if renew is
// set. The live track never goes back, and only has its duplicates reported.
func (f *forwarder) restartSources(from int64, renew bool) {
	r := f.lane.route.Load()
	if r == nil {
		return
	}
	for i, e := range newEntries(r, f) {
		if ledger := e.scheduler.deliveries; ledger != nil {
			if i > 0 || renew {
				ledger.Replay(e.scheduler.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), mainTrack), from)
			}
			ledger.Repeat(e.scheduler.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), liveTrack), from)
		}
	}
}

// Dismiss accepts the possible losses that an upstream has reported, so that they no longer count as a
// problem. It returns the number of messages in them.
func (s *Set) Dismiss(name string) (messages int64, err error) {
	sched, err := s.scheduler(name)
	if err != nil {
		return 0, err
	}
	return sched.deliveries.Dismiss(), nil
}
