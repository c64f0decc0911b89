package lanes

import (
	"context"
	"errors"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// recordSkips tells the ledger if the track may come to rest after a message that the upstream has not acknowledged.
// The spool cannot show that once it has deleted the message. The call may block, so it is made without mu.
func (f *forwarder) recordSkips(t *transmission, err error) {
	skips := t.fates[len(t.fates)-1] != outgoing
	if err != nil {
		skips = t.outgoing < len(t.fates) || !errors.Is(err, forward.ErrUnavailable)
	}
	if skips || f.snapshot().live != nil {
		t.owner.deliveries.Skip(t.owner.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), t.track), t.from)
	}
}

// firstSettled is the function for forward.Ledger.UseHistory of the named upstream. It takes no lock of
// the Set or of a forwarder, because a sender calls it.
func (s *Set) firstSettled(name string, source forward.Source, from, to int64) (offset int64, found bool) {
	return s.findSettled(name, source, from, to, func(*message.Message) bool { return true })
}

// countSettled is the function for forward.Ledger.UseCount of the named upstream.
func (s *Set) countSettled(name string, source forward.Source, from, to int64, counts func(*message.Message) bool) (n int64) {
	s.findSettled(name, source, from, to, func(m *message.Message) bool {
		if counts(m) {
			n++
		}
		return false
	})
	return n
}

// findSettled returns the first offset in [from, to) whose message has been passed as acknowledged on
// the track of the source and matches, or cannot be read.
func (s *Set) findSettled(name string, source forward.Source, from, to int64, match func(*message.Message) bool) (offset int64, found bool) {
	q, r := s.spool.LookupQueue([]byte(source.Topic), int32(source.Queue)), s.plan.Load().route(name, source.Topic)
	if q == nil || r == nil || !source.Spooled() || source.For != "" {
		return 0, false
	}
	c := cursorOf(q, name)
	if source.Track == liveTrack { // once its splits are gone, nothing says which messages it had
		c = cursorOf(q, name+LiveSuffix)
	}
	if c == nil {
		return 0, false
	}
	from, to = max(from, s.o.Streams.Floor(q)), min(to, c.Offset())
	from, to = withoutFailovers(r, source, from, to)
	if from >= to {
		return 0, false
	}
	tracks := s.savedTracks(name, c)
	superseded := s.Superseded(name, q)
	b := takeBuffer(span{from: from, to: to})
	defer b.free()
	for from < to {
		if _, err := b.fill(s.read, q, span{from: from, to: to}, spool.Limit{Messages: liveBatch, Bytes: 1 << 20}); err != nil || len(b.read) == 0 {
			if !s.gaveUp(name, &message.Message{Topic: q.Topic(), QueueID: q.ID(), QueueOffset: from}) {
				return from, true // nothing shows that it was left out
			}
			from++
			continue
		}
		for i := range b.read {
			m := &b.read[i]
			if tracks.trackOf(m) == source.Track && r.wants(m) && !s.isLetter(name, m) && !s.gaveUp(name, m) &&
				(superseded == nil || !superseded(m)) && match(m) {
				return m.QueueOffset, true
			}
		}
		from += int64(len(b.read))
	}
	return 0, false
}

// savedTracks returns the saved splits of a cursor's queue. A cursor also passes the messages of the other
// track, which the upstream does not have under this source.
func (s *Set) savedTracks(name string, c *spool.Cursor) *position {
	saved, err := state.LoadValue[splitsFile](s.splitsFile(name, c.Queue()))
	if err != nil || saved.Life < c.Life() {
		return &position{}
	}
	return &position{splits: saved.Splits}
}

// withoutFailovers shortens [from, to) by the offsets that may have gone to a failover upstream.
func withoutFailovers(r *route, source forward.Source, from, to int64) (int64, int64) {
	source.For = r.Upstream
	for _, failover := range r.schedulers[1:] {
		if n, _ := failover.deliveries.Note(source); n.First <= from {
			from = max(from, n.Sent)
		} else {
			to = min(to, n.First)
		}
	}
	return from, to
}

func (s *Set) gaveUp(upstream string, m *message.Message) bool {
	return s.o.Streams.GaveUp(upstream, m) || s.o.Sidecar.Expired(m)
}

func (s *Set) isLetter(upstream string, m *message.Message) bool {
	if !s.o.Letters.Concerns(upstream, m.Topic) {
		return false
	}
	taken, _ := s.o.Letters.Hold(context.Background(), upstream, m, nil) // without a key it only looks
	return taken
}
