package lanes

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// graceTime is how long an operator's word on an upstream holds for a reload, and how long a
// lane that was removed can come back, by a roll-back, and find its cursor.
const graceTime = 10 * time.Minute

// A release says what was done about a backlog, or is to be done about a cursor.
type release struct {
	how  disposal
	when time.Time
}

type disposal int

const (
	kept disposal = iota
	drained
	discarded
)

// cursors yields the cursors that stand for upstreams, configured or not.
func (s *Set) cursors() iter.Seq[*spool.Cursor] {
	return func(yield func(*spool.Cursor) bool) {
		queues, _ := s.spool.QueuesAfter(0)
		for _, q := range queues {
			for _, c := range q.Cursors() {
				if !strings.HasPrefix(c.Name(), streams.GroupCursor) && !strings.HasSuffix(c.Name(), LiveSuffix) && !yield(c) {
					return
				}
			}
		}
	}
}

func before(c *spool.Cursor) int64 { return max(c.Queue().Max()-c.Offset(), 0) }

// orphans sums up the chosen cursors by upstream and topic.
func (s *Set) orphans(chosen func(upstream, topic string) bool) []Orphan {
	sums := map[laneKey]int64{}
	for c := range s.cursors() {
		if chosen(c.Name(), c.Queue().Topic()) {
			sums[laneKey{c.Name(), c.Queue().Topic()}] += before(c)
		}
	}
	return sortedOrphans(sums)
}

func sortedOrphans(backlogs map[laneKey]int64) (list []Orphan) {
	for key, n := range backlogs {
		list = append(list, Orphan{key.upstream, key.topic, n})
	}
	slices.SortFunc(list, func(a, b Orphan) int {
		return cmp.Or(cmp.Compare(a.Upstream, b.Upstream), cmp.Compare(a.Topic, b.Topic))
	})
	return list
}

// warnOfOrphans names them. They are not dropped: a slip in the configuration must not cost messages.
func (s *Set) warnOfOrphans() {
	waiting := map[string]int64{}
	for _, o := range s.orphans(func(name, topic string) bool { return !s.plan.Load().rules.join(name, topic) }) {
		waiting[o.Upstream] += o.Backlog
	}
	for name, n := range waiting {
		s.o.Logger.Warn("the spool keeps messages for an upstream that is not configured for them; "+
			"configure it again, or use 'sluice upstream transfer' or 'discard'", "upstream", name, "messages", n)
	}
}

// releaseOf is called with operating held.
func (s *Set) releaseOf(name string) release {
	if r := s.releases[name]; time.Since(r.when) < graceTime {
		return r
	}
	return release{}
}

// retireLater has the cursors of a former lane removed at the time of r. It is called with operating held.
func (s *Set) retireLater(key laneKey, r release) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retiring[key] = r
}

// forgetRetiring is called with operating held.
func (s *Set) forgetRetiring(chosen func(laneKey, release) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.retiring, chosen)
}

// reportedOrphans returns the orphans under a plan. Those of a route that had sent everything at its removal have
// no backlog: they only wait for a roll-back, and later messages are not owed to their upstream.
func (s *Set) reportedOrphans(p *plan) []Orphan {
	list := s.orphans(func(name, topic string) bool { return !p.rules.join(name, topic) })
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, o := range list {
		if s.retiring[laneKey{o.Upstream, o.Topic}].how == drained {
			list[i].Backlog = 0
		}
	}
	return list
}

// retire removes the cursors of the former lanes that are due, and returns when it must run again.
func (s *Set) retire(ctx context.Context) time.Duration {
	s.operating.Lock()
	defer s.operating.Unlock()
	if len(s.retiring) == 0 {
		return wake.Forever
	}
	due, now := map[string][]*spool.Cursor{}, time.Now()
	for c := range s.cursors() {
		r, ok := s.retiring[laneKey{c.Name(), c.Queue().Topic()}]
		if !ok || now.Before(r.when) {
			continue
		}
		if r.how == discarded {
			if _, err := s.giveUp(ctx, c); err != nil {
				s.o.Logger.Warn("a removed route stays as an orphan", "upstream", c.Name(), "err", err)
				continue
			}
		}
		due[c.Name()] = append(due[c.Name()], c)
	}
	s.forgetRetiring(func(_ laneKey, r release) bool { return !now.Before(r.when) })
	for name, cursors := range due {
		_ = s.removeOrphans(name, cursors) // the spool reports it, and tries on
	}
	return time.Minute
}

// removeOrphans removes those of an upstream's cursors that no rule uses, and saves all cursors.
func (s *Set) removeOrphans(name string, cursors []*spool.Cursor) error {
	if len(cursors) == 0 {
		return nil
	}
	var queues []*spool.Queue
	for _, c := range cursors {
		if !s.plan.Load().rules.join(name, c.Queue().Topic()) {
			queues = append(queues, c.Queue())
		}
	}
	err := cmp.Or(s.spool.RemoveCursors(name+LiveSuffix, queues...), s.spool.RemoveCursors(name, queues...))
	for _, c := range cursors {
		s.o.Streams.Passed(c.Queue())
	}
	return err
}
