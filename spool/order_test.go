package spool

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/retention"
)

func (e *edge) oldest(topic string) int64 { return e.s.Queue(topic, 0).Min() }

// forward sends so many segments of a topic, which leave at once.
func (e *edge) forward(topic string, segments int) {
	e.t.Helper()
	for range 4 * segments {
		e.must(e.send(topic, 3800))
		e.pass(topic, 0)
	}
}

func (e *edge) wait(d time.Duration) {
	e.s.retention.NoteEnd()
	time.Sleep(d)
	e.retain()
	e.retain()
}

func TestKeepTimeBeginsWithForwarding(t *testing.T) {
	fixture.Slow(t)
	for name, afterDrain := range map[string]func(*edge){
		"running":        func(*edge) {},
		"restart":        func(e *edge) { e.restart() },
		"rebuilt queues": func(e *edge) { e.restart("queues/units") },
		"crash":          func(e *edge) { e.must(e.s.Close()); e.open() },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				e := newCompressingEdge(t, 8)
				e.o.TopicMaxAge = func(string) (time.Duration, bool) { return 72 * time.Hour, true }
				e.restart()
				e.backlog(12)
				e.wait(100 * time.Hour)
				e.s.retention.SaveClock()
				e.pass("events", 0)
				afterDrain(e)
				e.wait(71 * time.Hour)
				e.check(e.s, "within the time")
				if e.oldest("events") > 0 || e.s.Stats().CompressedBytes == 0 {
					t.Fatalf("within the time, the queue begins at %d: %+v", e.oldest("events"), e.s.Stats())
				}
				e.restart()
				e.wait(2 * time.Hour)
				if st := e.s.Stats(); st.HeldBytes > 0 || st.Segments > 1 {
					t.Errorf("after the time: %+v", st)
				}
			})
		})
	}
}

func TestLackOfSpaceDeletesOnlyTheOldestForwardedMessages(t *testing.T) {
	fixture.Slow(t)
	e := newCompressingEdge(t, 8)
	e.backlog(30)
	e.pass("events", 0)
	for e.oldest("events") == 0 {
		e.forward("telemetry", 1)
		e.retain()
	}
	oldest := e.oldest("events")
	if oldest > 4*16 { // sixteen compressed segments count as one
		t.Errorf("one segment has replaced %d messages", oldest)
	}
	e.restart()
	e.check(e.s, "after a restart")
	if e.oldest("events") != oldest {
		t.Errorf("a restart has moved the queue's start from %d to %d", oldest, e.oldest("events"))
	}
}

func TestDeferredDeletionKeepsEveryMessage(t *testing.T) {
	fixture.Slow(t)
	for name, tighten := range map[string]func(*edge){
		"age":       func(e *edge) { e.o.MaxAge = time.Minute },
		"topic age": func(e *edge) { e.o.TopicMaxAge = func(string) (time.Duration, bool) { return time.Minute, true } },
		"size":      func(e *edge) { e.o.MaxBytes = 2 * e.o.SegmentBytes },
		"disk":      func(e *edge) { e.o.FS = &smallFS{e.ffs, 4 * e.o.SegmentBytes} },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				e := newCompressingEdge(t, 8)
				e.backlog(30)
				e.pass("events", 0)
				e.forward("telemetry", 1)
				before := e.oldest("events")
				tighten(e)
				e.restart()
				allow := e.s.DeferDeletion()
				e.wait(time.Hour)
				if oldest := e.oldest("events"); oldest != before {
					t.Errorf("the queue's start has moved from %d to %d", before, oldest)
				}
				allow()
				e.wait(time.Hour)
				if e.oldest("events") == before {
					t.Error("nothing is deleted afterwards")
				}
			})
		})
	}
}

func TestPassDuringTheEndOfADeferralKeepsUnreadMessages(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		e := newEdge(t, 16, true)
		e.forward("commands", 3)
		allow := e.s.DeferDeletion()
		e.wait(100 * time.Hour)

		var opened atomic.Bool // the consumer
		e.s.KeepFor(func() []Unread {
			if !opened.Load() {
				return nil
			}
			return []Unread{{Topic: "commands"}}
		})
		var starting sync.WaitGroup
		e.s.HoldBy(func(int64) error { // the pass has chosen its segments by now
			if !opened.Swap(true) {
				starting.Go(allow)
				for range 1000 { // synctest.Wait would hang if allow waits for the pass's mutex
					runtime.Gosched()
				}
			}
			return nil
		})
		e.retain()
		starting.Wait()
		e.retain()
		if !opened.Load() || e.oldest("commands") > 0 {
			t.Errorf("the consumer is open: %v; its queue begins at %d", opened.Load(), e.oldest("commands"))
		}
	})
}

func TestFewUnreadMessagesOutlastEverything(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		e := newEdge(t, 16, true)
		e.unread = []Unread{{Topic: "local", From: 1}, {Topic: "telemetry"}}
		e.outage(4)
		e.wait(100 * time.Hour)
		if e.oldest("telemetry") > 0 {
			t.Error("age has deleted unread messages")
		}
		e.forward("telemetry", 40) // its consumer has been abandoned
		if kept := int64(len(e.sent["telemetry"])) - e.oldest("telemetry"); kept < 4*12 {
			t.Errorf("only %d unread messages are left", kept)
		}
		e.restart()
		e.backlog(13)
		for e.send("events", 3800) == nil {
			e.retain()
		}
		e.check(e.s, "in a full store")
		if !errors.Is(e.s.Writable(), ErrFull) || e.oldest("local") != 1 {
			t.Errorf("the few begin at %d; the store says %v", e.oldest("local"), e.s.Writable())
		}
	})
}

func TestUncopiedMessagesGoOnlyIfThatEndsTheRejections(t *testing.T) {
	for segments, wantKept := range map[int]bool{1: true, 8: false} {
		e := newEdge(t, 0, true)
		disk := &smallFS{e.ffs, 1000 * e.o.SegmentBytes}
		e.o.FS = disk
		e.restart()
		e.unread = []Unread{{Topic: "local", Rank: RankImportant}}
		e.must(e.send("local", 50))
		e.forward("telemetry", segments)
		e.must(e.send("telemetry", 3800))
		e.pass("telemetry", 0)
		e.restart(retention.CopyBallast)
		e.o.FS = &filledFS{smallFS{e.ffs, disk.used(e.o.Dir)}, 40 * e.o.SegmentBytes}
		e.restart()
		for range 10 {
			e.retain()
		}
		if kept, rejects := e.oldest("local") == 0, e.s.Writable() != nil; kept != wantKept || rejects != wantKept {
			t.Errorf("with %d segments, the unread message is kept: %t; the store says %v", segments, kept, e.s.Writable())
		}
	}
}

// A filledFS is a disk of which another program has left only the size of smallFS.
type filledFS struct {
	smallFS
	total int64
}

func (f *filledFS) Space(dir string) (free, total int64, err error) {
	free, _, err = f.smallFS.Space(dir)
	return free, f.total, err
}

func TestUnreadMessagesGoByRankAndBlockNoProducer(t *testing.T) {
	fixture.Slow(t)
	for _, limit := range []int64{16, 0} {
		e := newEdge(t, limit, true)
		if limit == 0 {
			e.o.FS = &smallFS{e.ffs, 20 * e.o.SegmentBytes}
			e.restart()
		}
		e.unread = []Unread{{Topic: "commands", Rank: RankImportant}, {Topic: "telemetry"}}
		e.forward("commands", 9)
		e.forward("telemetry", 2)
		e.forward("others", 20)
		if e.oldest("telemetry") > 0 || e.oldest("others") == 0 {
			t.Errorf("limit %d: unread messages begin at %d, and others at %d", limit, e.oldest("telemetry"), e.oldest("others"))
		}
		e.forward("telemetry", 20)
		e.check(e.s, "with too many of the lower rank")
		e.forward("commands", 20)
		if e.oldest("telemetry") < int64(len(e.sent["telemetry"])) {
			t.Errorf("limit %d: the lower rank has kept its messages from %d on", limit, e.oldest("telemetry"))
		}
	}
}
