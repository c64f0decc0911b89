package streams

import (
	"cmp"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/spool"
)

// clockWait is how long after a start the messages of an earlier boot wait for the clock to be set, if they have a ttl.
const clockWait = 5 * time.Second

// lifetime is the residence time at which messages are given up, 0 for none.
func (p *Policy) lifetime() (time.Duration, Cause) {
	if p.WhenFull == DropOldest && p.MaxAge > 0 {
		return p.MaxAge, TooOld
	}
	return p.TTL, Expired
}

// counted returns the age that counts for a cause. Only an expiry can be taken back; see Suspension.
func (c Cause) counted(age clock.Age) time.Duration {
	if c == Expired {
		return age.Apparent
	}
	return age.Certain
}

// expireAll applies the lifetimes of all streams. It returns the longest residence time that is certain. The caller holds work.
func (t *Table) expireAll() (oldest time.Duration, err error) {
	setting := t.spool.Clock().Read().Best
	pending := time.Since(t.opened) < clockWait && (!setting.Confirmed || t.awaitsReplicas())
	oldest = t.noteAges()
	for _, s := range t.layout.Load().streams {
		more, failure := t.expire(s)
		pending, err = pending || more && failure == nil, cmp.Or(err, failure)
	}
	err = cmp.Or(err, t.reviewSuspensions())
	if !pending { // also after an error, because a full disk has to drain
		t.expiredBy.Store(&setting)
	}
	return oldest, err
}

func (t *Table) awaitsReplicas() bool {
	if t.o.Peers == nil {
		return false
	}
	_, waiting := t.o.Peers()
	return waiting || t.spool.Dispatched() < t.timeline.BootOffset()
}

// expire gives up the messages of s that are too old. more reports that they were too many for one cut.
func (t *Table) expire(s *Stream) (more bool, err error) {
	lifetime, cause := s.Policy().lifetime()
	t.mu.Lock()
	oldest := s.oldest
	t.mu.Unlock()
	if lifetime == 0 || cause.counted(oldest) < lifetime {
		return false, nil
	}
	lifetime = t.agreed(s).lifetime
	doubtful := false
	before := t.timeline.Before(func(age clock.Age) bool {
		old := cause.counted(age) >= lifetime
		doubtful = doubtful || old && age.Certain < lifetime
		return old
	})
	c, err := t.oldest(s.is, func(next int64, sofar amount) bool {
		more = sofar.messages+1 >= cutAtOnce
		return next < before
	})
	if doubtful {
		return more, cmp.Or(t.giveUpOrSuspend(c, cause, lifetime), err)
	}
	return more, cmp.Or(t.giveUp(c, cause), err)
}

// Undecided reports whether q must not be forwarded from an offset on just now, because its ttl has yet to be applied
// to a clock that was set or may be about to. That lasts a few seconds at most.
func (t *Table) Undecided(q *spool.Queue, from int64) bool {
	if t.Of(q.Topic()).Policy().TTL == 0 {
		return false
	}
	applied := t.expiredBy.Load()
	if applied != nil && *applied == t.spool.Clock().Read().Best {
		return false
	}
	t.wake.Notify()
	_, at, err := t.spool.Measure(q, from, from+1)
	return err == nil && at < t.timeline.BootOffset() || applied != nil && len(t.ledger.read().suspended(q)) > 0
}
