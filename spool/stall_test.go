package spool

import (
	"errors"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A flush that lasts stops messages only where they would have to wait for it.
func TestStalledFlush(t *testing.T) { fixture.Bubble(t, testStalledFlush) }

func testStalledFlush(t *testing.T) {
	for _, mode := range []FlushMode{FlushSync, FlushAsync} {
		s, ffs, _ := faultStore(t, func(o *Options) { o.Flush, o.StallLimit = mode, time.Second })
		time.Sleep(time.Millisecond) // a start time of zero means that no flush is running
		q := s.Queue("TopicTest", 0)
		put(t, s, q, "first")
		entered, release := make(chan struct{}), make(chan struct{})
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync {
				entered <- struct{}{}
				<-release
			}
			return nil
		})
		var b Batch
		if _, err := b.Add(q, msg("second")); err != nil {
			t.Fatal(err)
		}
		if err := s.Append(&b); err != nil {
			t.Fatal(err)
		}
		flushed := make(chan error)
		go func() { flushed <- s.FlushTo(t.Context(), b.End()) }()
		<-entered
		time.Sleep(s.o.StallLimit)
		if err := s.Append(&b); err != nil {
			t.Errorf("%v: append at the limit: %v", mode, err)
		}
		time.Sleep(time.Nanosecond)
		before := s.log.End()
		err := s.Append(&b)
		if want := mode == FlushSync; errors.Is(err, ErrStalled) != want || (s.log.End() == before) != want || errors.Is(b.Result(0).Err, ErrStalled) != want {
			t.Errorf("%v: %v, the log grew by %d", mode, err, s.log.End()-before)
		}
		ffs.SetHook(nil)
		close(release)
		if err := <-flushed; err != nil {
			t.Error(err)
		}
		put(t, s, q, "after")
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}
