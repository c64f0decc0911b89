package spool

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// appendOne returns the error of appending one message.
func appendOne(t *testing.T, s *Spool) error {
	t.Helper()
	var b Batch
	_, err := b.Add(s.Queue("keyed", 0), msg("one"))
	must(t, err)
	return s.Append(&b)
}

// startWait runs wait until it blocks, and returns a channel for its result.
func startWait(wait func() error) chan error {
	result := make(chan error, 1)
	go func() { result <- wait() }()
	synctest.Wait()
	return result
}

func TestSuspendRejectsAppendsAndEndsOnlyResponseWaits(t *testing.T) {
	for _, mode := range []FlushMode{FlushSync, FlushAsync} {
		fixture.Bubble(t, func(t *testing.T) {
			s := openRole(t, Options{Dir: t.TempDir(), SegmentBytes: 1 << 20, Flush: mode}, Leader)
			must(t, appendOne(t, s))
			committed := s.log.End()
			must(t, errors.Join(s.Commit(committed), appendOne(t, s)))
			end := s.log.End()
			ordinary := startWait(func() error { return s.WaitDurable(context.Background(), end) })
			response := startWait(func() error { return s.WaitUnlessSuspended(context.Background(), end, false) })
			if len(response) > 0 {
				t.Fatalf("the wait ended before the suspension: %v", <-response)
			}

			reason := errors.New("1 of 2 in sync")
			s.Suspend(reason)
			if err := <-response; !errors.Is(err, ErrUnconfirmed) || !errors.Is(err, reason) {
				t.Errorf("response wait: %v", err)
			}
			for _, err := range []error{appendOne(t, s), s.Writable(), s.Suspended()} {
				if !errors.Is(err, ErrSuspended) || !errors.Is(err, reason) || errors.Is(err, ErrUnconfirmed) {
					t.Errorf("while suspended: %v", err)
				}
			}
			must(t, s.WaitUnlessSuspended(context.Background(), committed, true))
			if synctest.Wait(); len(ordinary) > 0 || s.log.End() != end {
				t.Fatalf("%d ordinary waits ended; the log ends at %d, want %d", len(ordinary), s.log.End(), end)
			}

			s.Suspend(nil)
			must(t, errors.Join(s.Commit(end), <-ordinary, s.Writable(), s.Suspended(), appendOne(t, s)))
		})
	}
}

func TestStopCommitsEndsAllWaitsAndRunStops(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		o := Options{Dir: t.TempDir(), SegmentBytes: 1 << 20}
		s := openRole(t, o, Leader)
		ctx, cancel := context.WithCancel(t.Context())
		run := startWait(func() error { return s.Run(ctx) })
		must(t, appendOne(t, s))
		committed := s.log.End()
		must(t, errors.Join(s.Commit(committed), appendOne(t, s)))
		end := s.log.End()
		waiting := startWait(func() error { return s.WaitDurable(context.Background(), end) })

		s.StopCommits()
		s.Suspend(nil)
		for _, err := range []error{<-waiting, s.Flush(context.Background())} {
			if !errors.Is(err, ErrUnconfirmed) || !errors.Is(err, ErrClosed) {
				t.Errorf("wait: %v", err)
			}
		}
		if err := appendOne(t, s); !errors.Is(err, ErrClosed) {
			t.Errorf("append: %v", err)
		}
		must(t, s.WaitDurable(context.Background(), committed))
		cancel()
		must(t, <-run)
		if got := openRole(t, o, Leader).log.End(); got != end {
			t.Errorf("the reopened log ends at %d, want %d", got, end)
		}
	})
}
