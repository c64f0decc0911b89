package forward

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	auditedSources = 20
	readTime       = 100 * time.Millisecond
)

// An audited receiver has acknowledged ten messages of each source.
type audited struct {
	receiver
	boot, next, finds, reads atomic.Int64
	down                     atomic.Bool
	duringRead               func(Source)
}

func (a *audited) Questions() Questions {
	return Questions{Parallel: 4, FindCursor: func(_ context.Context, q *CursorQuery) (read ReadCursor, _ error) {
		a.finds.Add(1)
		if q.Site.Boot != a.boot.Load() {
			read = func() (Cursor, error) { return a.read(q.Note.Source) }
		}
		return read, nil
	}}
}

func (a *audited) read(source Source) (Cursor, error) {
	a.reads.Add(1)
	a.duringRead(source)
	time.Sleep(readTime)
	if a.down.Load() {
		return Cursor{}, ErrUnavailable
	}
	return Cursor{Boot: a.boot.Load(), Next: a.next.Load(), Ticket: 1}, nil
}

func startAudited(t *testing.T, duringRead func(*audited, Source)) *audited {
	a := &audited{receiver: receiver{caps: Caps{Dedup: DedupCursor}, rng: rand.New(rand.NewPCG(1, 1))}}
	a.Core, a.duringRead = New(a, nil), func(source Source) { duringRead(a, source) }
	for queue := range auditedSources {
		st := a.ledger.State(Source{Queue: queue}, 0)
		st.lock()
		st.Site.Broker, st.Acked, st.Sent, st.Landed = "broker", 10, 10, 10
		st.unlock()
	}
	a.ledger.OnLoss(func(Source) {})
	var running sync.WaitGroup
	running.Go(func() { a.runAudits(t.Context()) })
	t.Cleanup(running.Wait)
	time.Sleep(time.Minute)
	return a
}

func (a *audited) restart(next int64) {
	a.next.Store(next)
	a.boot.Add(1)
	a.SuspectLoss()
}

func (a *audited) requireLost(t *testing.T, from, to int64) {
	t.Helper()
	for _, n := range a.ledger.Notes() {
		if n.LostFrom != from || n.LostTo != to {
			t.Fatalf("queue %d has lost [%d, %d), want [%d, %d)", n.Source.Queue, n.LostFrom, n.LostTo, from, to)
		}
	}
}

func TestAuditReadsEachCursorOncePerRestart(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startAudited(t, func(*audited, Source) {})
		a.restart(10)
		time.Sleep(3 * AuditInterval)
		finds := a.finds.Load()
		time.Sleep(24 * time.Hour)
		if a.reads.Load() != auditedSources || a.finds.Load() != finds {
			t.Errorf("%d reads, and %d sources visited in an idle day", a.reads.Load(), a.finds.Load()-finds)
		}
		a.requireLost(t, 0, 0)
		a.restart(7)
		time.Sleep(AuditInterval + time.Second)
		a.requireLost(t, 7, 10)
	})
}

// An inspected receiver shows its losses only to the pass after an inspection.
type inspected struct {
	audited
	inspections atomic.Int64
}

func (i *inspected) Questions() Questions {
	q := i.audited.Questions()
	q.Inspect = func(context.Context) { i.boot.Store(i.inspections.Add(1)) }
	q.NextInspection = func(last, _ time.Time) time.Time { return last.Add(time.Minute + 7*time.Second) }
	return q
}

func TestAuditFollowsAnInspectionAtOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		i := &inspected{audited: audited{receiver: receiver{caps: Caps{Dedup: DedupCursor}}, duringRead: func(Source) {}}}
		i.Core = New(i, nil)
		i.next.Store(10)
		st := i.ledger.State(Source{}, 0)
		st.lock()
		st.Site.Broker, st.Acked, st.Sent, st.Landed = "broker", 10, 10, 10
		st.unlock()
		var running sync.WaitGroup
		running.Go(func() { i.runAudits(t.Context()) })
		t.Cleanup(running.Wait)
		for range 20 * 60 {
			inspections := i.inspections.Load()
			time.Sleep(time.Second)
			if reads := i.reads.Load(); reads < inspections {
				t.Fatalf("%d reads a second after %d inspections", reads, inspections)
			}
		}
		if i.reads.Load() < 10 {
			t.Errorf("%d reads in 20 minutes", i.reads.Load())
		}
	})
}

func TestAuditBacksOffUntilTheServerIsBack(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startAudited(t, func(*audited, Source) {})
		a.down.Store(true)
		a.restart(7)
		time.Sleep(24 * time.Hour)
		if reads := a.reads.Load(); reads < 24 || reads > 60 {
			t.Errorf("%d requests in a day without the server", reads)
		}
		a.down.Store(false)
		a.AuditNow()
		time.Sleep(2 * time.Second)
		a.requireLost(t, 7, 10)
	})
}

func TestAuditThatBreaksItsConnectionDoesNotSpin(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startAudited(t, func(a *audited, _ Source) { a.AuditNow() })
		a.down.Store(true)
		a.restart(10)
		time.Sleep(100 * AuditInterval)
		if reads := a.reads.Load(); reads > 100 {
			t.Errorf("%d requests in 100 intervals", reads)
		}
	})
}

func TestAuditDiscardsACursorOfAnEarlierEpoch(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startAudited(t, func(a *audited, source Source) { a.ledger.Replay(source, 0) })
		a.restart(10)
		time.Sleep(3 * AuditInterval)
		for _, n := range a.ledger.Notes() {
			if n.Acked != 0 || n.Site != (Site{}) {
				t.Fatalf("after a replay the note is %+v", n)
			}
		}
	})
}

func TestBatchWaitsForTheReadOfItsCursor(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		reading := make(chan Source, auditedSources)
		a := startAudited(t, func(_ *audited, source Source) { reading <- source })
		a.restart(7)
		b := Batch{Source: <-reading, Messages: []message.Message{{QueueOffset: 10}}}
		ctx, cancel := context.WithTimeout(t.Context(), readTime/2)
		defer cancel()
		if r := a.Start(ctx, b).Wait(); !errors.Is(r.Err, context.DeadlineExceeded) {
			t.Errorf("a batch with a deadline has the result %+v", r)
		}
		if r := a.Start(t.Context(), b).Wait(); !errors.Is(r.Err, ErrRestart) || len(a.stored) > 0 {
			t.Errorf("a batch has overtaken the lost messages: %+v", r)
		}
	})
}
