package tracking

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/spool"
)

const (
	// window is how many messages a pass reads at a local queue's first open command, and again at its end. The commands
	// in between keep their state until either window reaches them.
	window = 1024
	// expiryMargin lets a reader that was just in time be heard of.
	expiryMargin = 100 * time.Millisecond
)

// A command is a stamped record of a local queue.
type command struct {
	span
	queue             int32
	offset, logOffset int64
	expired           bool
}

// settleAll reports whether any command is still open.
func (t *Tracker) settleAll() (open bool) {
	t.mu.Lock()
	sources := slices.Collect(maps.Values(t.content.Sources))
	t.mu.Unlock()
	for _, s := range sources {
		open = s.settle() || open
	}
	return open
}

// settle brings the states up to date with the local topic, and reports whether any command is still open.
func (s *Source) settle() bool {
	t := s.tracker
	t.settling.Lock()
	defer t.settling.Unlock()
	var open []span
	complete := true
	for id := range t.o.Queues(s.Topic) {
		found, all := s.settleQueue(t.o.Spool.Queue(s.Topic, id))
		open, complete = append(open, found...), complete && all
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !complete {
		return len(open) > 0
	}
	s.settleDeletedLocked(open)
	maps.DeleteFunc(s.Readers, func(_ string, read outcome.Ranges) bool {
		return len(read) == 0 || len(open) == 0 && s.Ranges.At(read[len(read)-1].To-1).Final()
	})
	return len(open) > 0
}

// settleQueue returns spans that cover the open commands of a queue. complete is false if it cannot read the queue.
func (s *Source) settleQueue(q *spool.Queue) (open []span, complete bool) {
	t, last := s.tracker, s.queues[q.ID()]
	// The positions come first, because an event precedes the move that it explains.
	retries := t.retries.Load()
	next := localQueue{first: q.Min(), deletedAt: t.o.Spool.DeletedBefore(q.Topic()), groups: t.o.Groups(q)}
	if next.deletedAt <= last.deletedAt {
		next.first = max(next.first, last.first)
	}
	defer func() { s.queues[q.ID()] = next }()
	for from, end := next.first, q.Max(); from < end; from += window {
		if len(open) > 0 && from < end-window {
			from, open = end-window, append(open, span{from: open[0].from, to: math.MaxInt64})
		}
		to := min(from+window, end)
		found, ok := t.read(q, from, to)
		for _, c := range s.settleEach(found, last.groups, next.groups, retries) {
			if len(open) == 0 && ok {
				next.first = c.offset
			}
			open = append(open, c.span)
		}
		if !ok {
			return open, false
		}
		if len(open) == 0 {
			next.first = to
		}
	}
	return open, true
}

// settleEach updates the states of commands, and returns those that stay open. before and now are the groups' positions at
// the last pass and at this one, and retries is the count of Tracker.retries before the latter.
func (s *Source) settleEach(commands []command, before, now map[string]outcome.Position, retries int64) (open []command) {
	t := s.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range commands {
		if !s.isOpenLocked(c.span) {
			continue
		}
		s.forgetSkippedLocked(c, before, now)
		s.noteSkipsLocked(c, before, now)
		state := s.stateLocked(c, now, retries != t.retries.Load())
		if state != s.Ranges.At(c.to-1) {
			s.setLocked(c.from, c.to, state)
		}
		if !state.Final() {
			open = append(open, c)
		}
	}
	return open
}

// read returns the commands of q in [from, to), and false if some may be missing.
func (t *Tracker) read(q *spool.Queue, from, to int64) (found []command, ok bool) {
	err := query.EachRecord(t.o.Spool, q, from, to, nil, func(v *message.View) {
		if at, ok := StampOf(v.Properties()).parse(); ok {
			life := t.o.Expiry.WithStream(expiry.Of(q.Topic(), v.PhysicalOffset(), v.Properties()))
			if life.TTL > 0 {
				life.TTL += expiryMargin
			}
			found = append(found, command{at, q.ID(), v.QueueOffset(), v.PhysicalOffset(), t.o.Expiry.Expired(life)})
		}
	})
	return found, err == nil
}

// forgetSkippedLocked keeps a reset that has moved a group past a command from counting as its acknowledgement.
func (s *Source) forgetSkippedLocked(c command, before, now map[string]outcome.Position) {
	for group, was := range before {
		skipped := now[group].Reset != was.Reset && was.Offset <= c.offset && c.offset < now[group].Offset
		if read := s.Readers[group]; skipped && read.At(c.to-1) == served {
			s.Readers[group] = read.With(c.from, c.to, returned)
			s.tracker.saver.Changed()
		}
	}
}

// noteSkipsLocked moves Unfiltered past a command that a group has passed without getting it, unless a crash explains that.
func (s *Source) noteSkipsLocked(c command, before, now map[string]outcome.Position) {
	for group, since := range s.Unfiltered {
		was, known := before[group]
		certain := c.logOffset >= s.tracker.content.Doubtful || known && was.Reset != now[group].Reset
		if certain && since < c.to && now[group].Offset > c.offset && s.Readers[group].At(c.to-1) == outcome.Unknown {
			s.Unfiltered[group] = c.to
			s.tracker.saver.Changed()
		}
	}
}

// stateLocked decides on an open command. retrying says that a retry was served since the positions were read.
func (s *Source) stateLocked(c command, groups map[string]outcome.Position, retrying bool) outcome.State {
	t := s.tracker
	fed, hasFeed := t.feeds[s.Topic]
	queued := t.queued[c.stamp()] > 0
	pending := queued || hasFeed && (int(c.queue) >= len(fed) || fed[c.queue] <= c.offset)
	given := s.Readers[noGroup].At(c.to-1) == served
	takenUnnoticed := false
	for group, at := range groups {
		since, unfiltered := s.Unfiltered[group]
		takenUnnoticed = takenUnnoticed || unfiltered && since < c.to
		read := s.Readers[group].At(c.to - 1)
		given = given || read != outcome.Unknown
		pending = pending || at.Offset <= c.offset || read == returned || read == servedAgain && (at.Retrying || retrying)
	}
	switch {
	case given && !pending:
		return outcome.Consumed
	case takenUnnoticed && !pending:
		return outcome.Untraced
	case c.expired && !t.sent[c.stamp()] && !s.wasReadLocked(c.from, c.to):
		return t.expiredStateLocked(c.logOffset)
	}
	return outcome.Stored
}

func (s *Source) wasReadLocked(from, to int64) bool {
	for _, read := range s.Readers {
		if slices.ContainsFunc(read, func(r outcome.Range) bool { return r.From < to && from < r.To }) {
			return true
		}
	}
	return false
}

// isQueuedLocked reports whether an MQTT session has a copy of a command in [from, to).
func (s *Source) isQueuedLocked(from, to int64) bool {
	for stamp := range s.tracker.queued {
		if at, ok := stamp.parse(); ok && at.source == s.id && at.from < to && from < at.to {
			return true
		}
	}
	return false
}

// settleDeletedLocked ends the stored commands that are not among the open ones, because the edge has deleted them.
func (s *Source) settleDeletedLocked(open []span) {
	gone := s.Ranges.With(s.Next, math.MaxInt64, outcome.Unknown) // a power cut may have taken these, and they come again
	for _, c := range open {
		gone = gone.With(c.from, c.to, outcome.Unknown)
	}
	for _, r := range gone {
		switch {
		case r.State != outcome.Stored:
		case r.From < max(s.Rewound, s.Crashed) || s.isQueuedLocked(r.From, r.To) || s.wasReadLocked(r.From, r.To):
			s.setLocked(r.From, r.To, outcome.Untraced)
		default:
			s.setLocked(r.From, r.To, outcome.Missed)
		}
	}
}
