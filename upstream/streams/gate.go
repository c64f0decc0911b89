package streams

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// storePause is how often a send that waits for room in the store tries again.
const storePause = 50 * time.Millisecond

// errNoRoom is the outcome of a send that its stream did not take, until it is decided what follows.
var errNoRoom = errors.New("the stream is full")

// Append implements broker.Gate. Sends that find room go into the log with one write, and allocate
// nothing. One that waits keeps those behind it waiting: they stay in order.
func (t *Table) Append(ctx context.Context, b *spool.Batch, sends []broker.Send) {
	var began time.Time // of the first wait: a burst waits once, not once for each send
	for i, tried := 0, 0; i < len(sends); i++ {
		if i == tried {
			tried += t.try(b, sends[i:])
		}
		s := &sends[i]
		if s.Err == nil || s.Owed {
			continue
		}
		if began.IsZero() {
			began = time.Now()
		}
		for s.Err != nil && t.awaitRoom(ctx, b, s, began) {
			t.try(b, sends[i:i+1])
		}
		if s.Err != nil {
			t.refuse(b, s)
		} else {
			tried = i + 1 // the spool stores nothing behind what it refuses, and may take that now
		}
	}
}

// try gives sends an outcome, up to the first that is not admitted, and returns how many.
func (t *Table) try(b *spool.Batch, sends []broker.Send) int {
	t.fence.RLock()
	defer t.fence.RUnlock()
	n, compares := t.admit(b, sends)
	if n > 0 {
		last := &sends[n-1]
		from, to := sends[0].First, last.First+last.Count+last.Copies
		if compares {
			t.appendCompared(b, from, to)
		} else {
			_ = commit.Append(t.spool, b, from, to) // each entry carries its own result
		}
		t.enter(b, sends[:n])
	}
	return min(n+1, len(sends))
}

// admit reserves room for sends, and returns for how many. The next has an error.
// compares says that one of them has a stream with OnChange.
func (t *Table) admit(b *spool.Batch, sends []broker.Send) (_ int, compares bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var a *account
	for n := range sends {
		s := &sends[n]
		var judged *account // the topic's, unless all messages are set aside
		for i := s.First; i < s.First+s.Count; i++ {
			q, _ := b.Record(i)
			if a, s.Err = t.accountLocked(a, q); s.Err != nil {
				return n, compares
			}
			if judged == nil || !a.local {
				judged = a
			}
		}
		if s.Err = t.checkDelayedLocked(b, s); s.Err != nil {
			return n, compares
		}
		if s.Wanted = s.UsualLevel(t.spool); !s.Owed && !t.decideLocked(judged, s, amountOf(b, s)) {
			s.Err = errNoRoom
			return n, compares
		}
		for i := s.First; i < s.First+s.Count; i++ {
			q, size := b.Record(i)
			a, _ = t.accountLocked(a, q)
			a.admitted = a.admitted.plus(amount{1, int64(size)})
			a.bookLocked()
			compares = compares || a.stream.references != nil
		}
	}
	return len(sends), compares
}

// accountLocked returns the account of q, which mostly is the last one. It lets go of mu to open
// one, and fails only then; one that is open stays so while the fence is held.
func (t *Table) accountLocked(last *account, q *spool.Queue) (*account, error) {
	if last != nil && last.queue == q {
		return last, nil
	}
	if a := t.accounts[q]; a != nil {
		return a, nil
	}
	t.mu.Unlock()
	defer t.mu.Lock()
	return t.open(q)
}

// decideLocked sets the level of a send to a's queue and says whether its stream takes it. A half
// message is judged by the stream of its topic, since its commit cannot be refused.
func (t *Table) decideLocked(a *account, s *broker.Send, size amount) bool {
	stream, limited := a.stream, a.read && !strings.HasPrefix(s.Topic, message.RetryPrefix) // a group must get on
	if a.local && !isLocal(s.Topic) {
		stream, limited = t.Of(s.Topic), true
	}
	if p := stream.Policy(); p.Ack != 0 {
		s.Wanted, s.Patience = p.Ack, p.AckTimeout
	}
	if a.local { // no upstream reads this queue, so a message in the timer or a half message is acknowledged once it is flushed
		s.Wanted = min(s.Wanted, protocol.LevelFlushed)
	}
	if !limited {
		return true
	}
	stream.refusing = !stream.takesLocked(size)
	return !stream.refusing
}

// enter replaces what was reserved for sends by what the spool says it has.
func (t *Table) enter(b *spool.Batch, sends []broker.Send) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var a *account
	for n := range sends {
		s := &sends[n]
		s.Err = b.Result(s.First).Err
		for i := s.First; i < s.First+s.Count; i++ {
			q, size := b.Record(i)
			a, _ = t.accountLocked(a, q)
			one := amount{1, int64(size)}
			a.admitted = a.admitted.minus(one)
			if s.Err == nil && b.Result(i).QueueOffset >= a.tail.Next {
				a.followTailLocked()
			}
			if s.Err == nil && !a.local {
				a.stream.accepted = a.stream.accepted.plus(one)
			}
			a.bookLocked()
			t.noteTrafficLocked(a.stream)
		}
	}
}

func amountOf(b *spool.Batch, s *broker.Send) amount {
	sum := amount{messages: int64(s.Count)}
	for i := s.First; i < s.First+s.Count; i++ {
		_, size := b.Record(i)
		sum.bytes += int64(size)
	}
	return sum
}

// awaitRoom does what the policy says about a send that was not stored, and says whether to try again.
func (t *Table) awaitRoom(ctx context.Context, b *spool.Batch, s *broker.Send, began time.Time) bool {
	stream, size := t.Of(s.Topic), amountOf(b, s)
	p := stream.Policy()
	deadline := began.Add(p.BlockFor)
	switch {
	case errors.Is(s.Err, spool.ErrFull):
		if t.makeRoom(ctx, began) {
			return true
		}
		return p.WhenFull == Block && t.await(ctx, nil, min(time.Until(deadline), storePause))
	case !errors.Is(s.Err, errNoRoom) || p.WhenFull != Block || !p.fits(size):
		return false
	}
	t.mu.Lock()
	takes, room := stream.takesLocked(size), stream.room.next()
	t.mu.Unlock()
	t.wake.Notify()
	return takes && time.Now().Before(deadline) || t.await(ctx, room, time.Until(deadline))
}

func (t *Table) refuse(b *spool.Batch, s *broker.Send) {
	defer t.wake.Notify()
	stream := t.Of(s.Topic)
	t.mu.Lock()
	defer t.mu.Unlock()
	stream.rejected += int64(s.Count)
	if errors.Is(s.Err, errNoRoom) {
		size := amountOf(b, s)
		s.Err, stream.refusing = stream.refusalLocked(size), stream.Policy().fits(size) && !stream.takesLocked(size)
	}
}
