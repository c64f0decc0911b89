package spool

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/retention"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestHolderKeepsMessages: what a Holder needs is not deleted for want of room. It is
// asked before producers are refused, they hear its reason, and go on when it is content.
func TestHolderKeepsMessages(t *testing.T) { fixture.Bubble(t, testHolderKeepsMessages) }

func testHolderKeepsMessages(t *testing.T) {
	o := limitedOptions(t)
	s := mustOpen(t, o)
	var free, asked atomic.Int64 // log offsets
	s.HoldBy(func(before int64) error {
		asked.Store(max(asked.Load(), before))
		if before > free.Load() {
			return errors.New("somebody needs them")
		}
		return nil
	})
	start(t, s)
	q := s.Queue("TopicTest", 0)
	fill := func() (n int, err error) {
		for ; n < 1000 && err == nil; n++ {
			var b Batch
			if _, err := b.Add(q, msg(fmt.Sprintf("%0600d", n))); err != nil {
				t.Fatal(err)
			}
			if err = s.Append(&b); err == nil {
				// What is not dispatched stays, whatever the Holder says.
				err = errors.Join(s.WaitDurable(t.Context(), b.End()), q.Wait(t.Context(), b.Result(0).QueueOffset))
			}
			synctest.Wait()
		}
		return n, err
	}
	n, err := fill()
	if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "somebody needs them") {
		t.Fatalf("after %d messages: %v", n, err)
	}
	if q.Min() != 0 || asked.Load() != o.SegmentBytes {
		t.Errorf("the queue begins at %d, the Holder was asked for %d", q.Min(), asked.Load())
	}
	if end := s.Stats().MaxOffset; end > o.MaxBytes-o.SegmentBytes/4 {
		t.Errorf("the log was filled up to %d: copies have no room", end)
	}
	free.Store(1 << 40)
	time.Sleep(retention.Interval)
	synctest.Wait()
	if err := s.Writable(); err != nil {
		t.Fatalf("still refused: %v", err)
	}
	if n, err := fill(); err != nil {
		t.Errorf("refused again after %d messages: %v", n, err)
	}
}

// TestRoomForCopiesOnAFullDisk: while a Holder needs what is to go next, messages are refused
// before the room that copies of it take is used up. The copies are taken.
func TestRoomForCopiesOnAFullDisk(t *testing.T) { fixture.Bubble(t, testRoomForCopiesOnAFullDisk) }

func testRoomForCopiesOnAFullDisk(t *testing.T) {
	o := testOptions(t, t.TempDir())
	disk, err := faultfs.New(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	o.FS, o.SegmentBytes = disk, 16<<10
	s := mustOpen(t, o)
	var held atomic.Bool
	held.Store(true)
	s.HoldBy(func(int64) error {
		if held.Load() {
			return errors.New("somebody needs them")
		}
		return nil
	})
	start(t, s)
	q := s.Queue("TopicTest", 0)
	add := func(permission func(*Batch)) error {
		var b Batch
		permission(&b)
		if _, err := b.Add(q, msg(fmt.Sprintf("%0600d", 1))); err != nil {
			t.Fatal(err)
		}
		return s.Append(&b)
	}
	none := func(*Batch) {}
	for range 60 {
		if err := add(none); err != nil {
			t.Fatal(err)
		}
	}
	if err := q.Wait(t.Context(), 59); err != nil { // what is not dispatched stays
		t.Fatal(err)
	}
	synctest.Wait()
	const reserve = 10e9 // of 1 TB
	disk.SetFree(reserve + o.SegmentBytes)
	if err := s.Retain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := add(none); !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "somebody needs them") {
		t.Errorf("a message that needs the room: %v", err)
	}
	if err := add((*Batch).ReplaceOlder); err != nil {
		t.Errorf("a copy: %v", err)
	}
	held.Store(false)
	if err := s.Retain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := add(none); err != nil {
		t.Error(err)
	}
}

func TestDeletionFlushesOnlyWhatWasStoredAnew(t *testing.T) {
	e := newEdge(t, 0, true)
	e.o.Flush, e.o.KeepUnread = FlushAsync, false
	e.outage(4)
	e.restart()
	before := e.s.Durable()
	e.must(e.send("local", 10))
	if e.must(e.s.retention.RetireOldest()); e.s.Durable() != before {
		t.Error("flushed for an ordinary message")
	}
	for _, permission := range []func(*Batch){(*Batch).UseReserve, (*Batch).ReplaceOlder} {
		var b Batch
		permission(&b)
		_, err := b.Add(e.s.Queue("other", 0), msg("copy"))
		if e.must(errors.Join(err, e.s.Append(&b), e.s.retention.RetireOldest())); e.s.Durable() < b.End() {
			t.Error("a segment went before the copy was on disk")
		}
	}
}
