package lanes

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// ledgerWriters is the number of queues whose delivery state is saved at once, so that they share flushes.
const ledgerWriters = 32

// Replay sends the messages that the spool has stored since a time to an upstream again, and returns their
// number. topics is a pattern as of path.Match; empty means all. The upstream stores them again even if it
// still has them. The replay is durable on return.
func (s *Set) Replay(name, topics string, since time.Time) (messages int64, err error) {
	s.operating.Lock()
	defer s.operating.Unlock()
	if _, err := s.scheduler(name); err != nil {
		return 0, err
	}
	if _, err := path.Match(topics, ""); err != nil {
		return 0, fmt.Errorf("%w: topic pattern %q: %w", ErrUnknown, topics, err)
	}
	var chosen []*forwarder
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
		return 0, fmt.Errorf("%w: no route prefers %s; to send its failover traffic again, replay %s", ErrUnknown, name,
			strings.Join(slices.Sorted(maps.Keys(preferred)), " and "))
	}
	if chosen == nil {
		return 0, fmt.Errorf("%w: no route leads from a topic %q to %s", ErrUnknown, cmp.Or(topics, "*"), name)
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
		f.correctFrom(from)
	})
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
