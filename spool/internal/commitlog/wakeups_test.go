package commitlog_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestRecordsThatNobodyWaitsForAreFlushed(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := openObserved(t)
		var want []string
		add := func(body string) {
			must(t, s.Log.Append(batchWith(t, s.queue("t", 0), body)))
			want = append(want, body)
		}
		check := func() {
			t.Helper()
			synctest.Sleep(3 * time.Millisecond)
			if got := s.afterPowerCut(t, 1); s.Log.Flushed() != s.Log.End() || !slices.Equal(got, want) {
				t.Fatalf("flushed %d of %d; a power cut leaves %q, want %q", s.Log.Flushed(), s.Log.End(), got, want)
			}
		}
		add("before Run")
		go s.Log.Flusher.Run(t.Context())
		check()
		add("alone")
		check()

		add("awaited")
		release := make(chan struct{})
		s.fault = func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync {
				<-release
			}
			return nil
		}
		flushed := make(chan error)
		go func() { flushed <- s.Log.Flush(t.Context()) }()
		synctest.Wait()
		add("during a flush")
		close(release)
		must(t, <-flushed)
		check()
	})
}

// A countingSpace has no limit, and counts the rounds of the Preparer.
type countingSpace struct {
	commitlog.Space
	rounds atomic.Int32
}

func (*countingSpace) Admit(commitlog.Reserve) error      { return nil }
func (*countingSpace) EnsureNext(commitlog.Reserve) error { return nil }
func (*countingSpace) MayFill(bool) bool                  { return false }
func (s *countingSpace) PrepareSegment() error {
	s.rounds.Add(1)
	return nil
}

func TestPreparerSleepsThroughATrickleAndWakesForABurst(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, space := open(t, testfs.New(), t.TempDir(), commitlog.Options{}), new(countingSpace)
		s.Log.SetSpace(space)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.Log.Preparer.Run(ctx)
		synctest.Wait()
		must(t, s.Log.Append(batchWith(t, s.queue("t", 0), "x")))
		time.Sleep(time.Second)
		if n := space.rounds.Load(); n != 1 {
			t.Errorf("%d rounds after a small message, want only the first", n)
		}
		must(t, s.Log.Append(batchWith(t, s.queue("t", 0), strings.Repeat("x", logtest.SegmentBytes/8))))
		synctest.Wait()
		if n := space.rounds.Load(); n != 2 {
			t.Errorf("%d rounds after a burst, want 2", n)
		}
	})
}
