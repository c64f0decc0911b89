package spool

import (
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// holdDispatcher blocks the dispatcher of a running spool at the end of a pass, until release is called.
func holdDispatcher(t *testing.T, s *Spool) (release func()) {
	t.Helper()
	synctest.Wait()
	held, q := make(chan struct{}), s.Queue("hold", 0)
	q.Watch(q.Max(), &Watch{Grown: func() { <-held }})
	put(t, s, q, "")
	synctest.Wait()
	return func() { close(held) }
}

func countRead(s *Spool, q *Queue, offset int64, limit int) int64 {
	var records Records
	defer records.Release()
	s.Read(q, offset, Limit{Messages: limit}, nil, &records)
	return int64(records.Len())
}

// endReaders report whether they see all n messages of q.
var endReaders = map[string]func(s *Spool, q *Queue, n int64) bool{
	"Max":           func(_ *Spool, q *Queue, n int64) bool { return q.Max() == n },
	"light queue":   func(s *Spool, _ *Queue, n int64) bool { return s.Queue("%LMQ%a", 0).Max() == n },
	"Clamp":         func(_ *Spool, q *Queue, n int64) bool { return q.Clamp(n) == n },
	"Read the last": func(s *Spool, q *Queue, n int64) bool { return countRead(s, q, n-1, 1) == 1 },
	"Read all":      func(s *Spool, q *Queue, n int64) bool { return countRead(s, q, 0, 32) == n },
	"OffsetByTime":  func(s *Spool, q *Queue, n int64) bool { return s.OffsetByTime(q, math.MaxInt64, false) == n },
	"StoreTime":     func(s *Spool, q *Queue, n int64) bool { return s.StoreTime(q, n-1) > 0 },
	"Earliest":      func(s *Spool, q *Queue, _ int64) bool { return s.EarliestStoreTime(q) > 0 },
	"Queues":        func(s *Spool, q *Queue, _ int64) bool { return slices.Contains(slices.Collect(s.Queues()), q) },
	"CatchUp": func(s *Spool, q *Queue, n int64) bool {
		s.CatchUp()
		return q.DispatchedMax() == n
	},
	"Entries": func(s *Spool, q *Queue, n int64) bool {
		entries, err := s.Entries(q, 0, 32)
		return err == nil && int64(len(entries)) == n
	},
	"Measure": func(s *Spool, q *Queue, n int64) bool {
		bytes, _, err := s.Measure(q, n-1, n)
		return err == nil && bytes > 0
	},
}

func TestAcknowledgedMessageIsReadable(t *testing.T) {
	for _, mode := range []FlushMode{FlushSync, FlushAsync} {
		fixture.Bubble(t, func(t *testing.T) {
			o := testOptions(t, t.TempDir())
			o.Flush = mode
			s := mustOpen(t, o)
			start(t, s)
			began := time.Now()
			for _, n := range []int64{1, 2} {
				release := holdDispatcher(t, s)
				fixture.Must(t, putLight(t, s, "m", "%LMQ%a"))
				q, done := s.LookupQueue([]byte("TopicTest"), 3), make(chan struct{})
				for name, sees := range endReaders {
					go func() {
						if !sees(s, q, n) {
							t.Errorf("flush mode %v: %s misses message %d", mode, name, n)
						}
						done <- struct{}{}
					}()
				}
				synctest.Wait()
				if q.DispatchedMax() == n {
					t.Error("the dispatcher was not held back")
				}
				release()
				for range endReaders {
					<-done
				}
			}
			if waited := time.Since(began); waited >= time.Second {
				t.Errorf("readers were not woken for %v", waited)
			}
		})
	}
}

func TestAcknowledgedMessageIsReadableBeforeRun(t *testing.T) {
	s := mustOpen(t, testOptions(t, t.TempDir()))
	defer shutDown(t, s, false)
	q := s.Queue("t", 0)
	put(t, s, q, "m")
	if got := countRead(s, q, 0, 1); got != 1 {
		t.Errorf("read %d messages, want 1", got)
	}
}

func TestStuckDispatcherDelaysReadersOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, disk, _ := faultStore(t, nil)
		start(t, s)
		q, idle := s.Queue("t", 0), s.Queue("idle", 0)
		put(t, s, q, "backlog")
		stall := func() func() { return holdDispatcher(t, s) }
		fill := func() func() {
			disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.Kind == faultfs.Write && strings.Contains(op.Name, "queue") {
					return &faultfs.Fault{Err: syscall.ENOSPC}
				}
				return nil
			})
			return func() { disk.SetHook(nil) }
		}
		for _, block := range []func() func(){stall, fill} {
			end := q.Max()
			release := block()
			put(t, s, q, "stuck")
			began := time.Now()
			if q.Clamp(1) != 1 || idle.Max() != 0 || s.Stats().DispatchBehind == 0 {
				t.Error("the backlog, another queue or the statistics are wrong")
			}
			if waited := time.Since(began); waited != 0 {
				t.Errorf("the backlog, another queue and the statistics took %v", waited)
			}
			for range 3 {
				if got, waited := q.Max(), time.Since(began); got != end || waited != time.Second {
					t.Errorf("the queue ends at %d after %v, want %d after 1s", got, waited, end)
				}
			}
			if got, waited := countRead(s, q, 0, 1), time.Since(began); got != 1 || waited != time.Second {
				t.Errorf("read %d messages of the backlog after %v, want 1 without another wait", got, waited)
			}
			release()
			fixture.Must(t, s.AwaitDispatch(t.Context()))
		}
	})
}
