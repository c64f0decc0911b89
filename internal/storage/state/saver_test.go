package state

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

var errDisk = errors.New("the disk fails")

// runSaver returns a function that ends Run and returns its error.
func runSaver(t *testing.T, s *Saver) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- s.Run(ctx) }()
	return func() error {
		cancel()
		return <-result
	}
}

func TestSaverSchedule(t *testing.T) {
	const s = time.Second
	never := func() bool { return false }
	change := func(saver *Saver) { saver.Changed() }
	// Run lasts from second 0 to 29. Each event happens at seconds 1 and 2.
	for name, c := range map[string]struct {
		o        SaverOptions
		event    func(*Saver)
		failures int
		want     []int // the second of each save
	}{
		"each tick and the stop":     {o: SaverOptions{Interval: 10 * s}, want: []int{10, 20, 29}},
		"nothing due":                {o: SaverOptions{Interval: 10 * s, Due: never}},
		"a change waits for a tick":  {o: SaverOptions{Interval: 10 * s, Due: never}, event: change, want: []int{10}},
		"a change waits for a stop":  {o: SaverOptions{Due: never}, event: change, want: []int{29}},
		"delay from the first":       {o: SaverOptions{Delay: 3 * s, Due: never}, event: change, want: []int{4}},
		"soon":                       {o: SaverOptions{Interval: 10 * s}, event: (*Saver).Soon, want: []int{1, 2, 10, 20, 29}},
		"unaligned":                  {o: SaverOptions{Delay: 3 * s, Interval: 10 * s, Unaligned: true}, event: change, want: []int{4, 14, 24, 29}},
		"retry at a tick":            {o: SaverOptions{Delay: 3 * s, Interval: 10 * s, Due: never}, event: change, failures: 1, want: []int{4, 10}},
		"nothing shortens the pause": {o: SaverOptions{Retry: 5 * s, Due: never}, event: (*Saver).Soon, failures: 2, want: []int{1, 6, 11}},
		"idle":                       {o: SaverOptions{Interval: 2 * s, Activity: new(wake.Activity)}, want: []int{2, 4, 6, 10, 15, 20, 25, 29}},
		"not idle while failing":     {o: SaverOptions{Interval: 2 * s, Activity: new(wake.Activity)}, failures: 2, want: []int{2, 4, 6, 8, 10, 15, 20, 25, 29}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				<-wake.Tick(10 * s)
				began := time.Now()
				var got []int
				c.o.Save = func() error {
					got = append(got, int(time.Since(began)/s))
					if len(got) <= c.failures {
						return errDisk
					}
					return nil
				}
				saver := NewSaver(c.o)
				stop := runSaver(t, saver)
				for range 2 {
					time.Sleep(s)
					if c.event != nil {
						c.event(saver)
					}
				}
				time.Sleep(27 * s)
				fixture.Must(t, stop())
				if !slices.Equal(got, c.want) {
					t.Errorf("saved at %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestSaverConfirmsOnlyDurableChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var current, durable, saves, confirmed atomic.Int64
		s := NewSaver(SaverOptions{Save: func() error {
			taken := current.Load()
			time.Sleep(time.Second)
			if saves.Add(1)%3 == 0 {
				return errDisk
			}
			durable.Store(taken)
			return nil
		}})
		stop := runSaver(t, s)
		const rounds, writersPerWait = 20, 5
		waits := []func() error{s.Save, s.Flush, func() error { return s.Sync(t.Context()) }}
		var writers sync.WaitGroup
		for _, wait := range slices.Repeat(waits, writersPerWait) {
			writers.Go(func() {
				for range rounds {
					change := current.Add(1)
					s.Changed()
					if wait() != nil {
						continue
					}
					confirmed.Add(1)
					if durable.Load() < change {
						t.Errorf("change %d was confirmed before it was saved", change)
					}
				}
			})
		}
		writers.Wait()
		if confirmed.Load() == 0 || saves.Load() > current.Load()/4 {
			t.Errorf("%d changes took %d saves; %d were confirmed", current.Load(), saves.Load(), confirmed.Load())
		}
		if err := stop(); !errors.Is(err, s.Err()) {
			t.Errorf("Run returned %v, but its last save %v", err, s.Err())
		}
	})
}

func TestIncludedChangesShareTheRunningSave(t *testing.T) {
	var s *Saver
	var included, later *Batch
	s = NewSaver(SaverOptions{Save: func() error {
		if included != nil {
			return nil
		}
		included = s.Changed()
		s.Include()
		later = s.Changed()
		return errDisk
	}})
	if err := s.Save(); err != errDisk {
		t.Errorf("the save returned %v", err)
	}
	fixture.Must(t, later.Flush())
	if err := included.Flush(); err != errDisk {
		t.Errorf("the included change got %v", err)
	}
}

func TestSaverLogsConsecutiveFailuresOnce(t *testing.T) {
	var log fixture.Log
	result := errDisk
	s := NewSaver(SaverOptions{
		Save:   func() error { return result },
		Logger: slog.New(slog.NewTextHandler(&log, nil)), Subject: "rows", Effect: "retrying",
	})
	s.Changed()
	for _, result = range []error{errDisk, errDisk, nil, nil} {
		if err := s.Flush(); err != result || s.Err() != result {
			t.Errorf("Flush returned %v and Err %v, want %v", err, s.Err(), result)
		}
	}
	if text := log.String(); strings.Count(text, "cannot save rows; retrying") != 1 || strings.Count(text, "saved rows again") != 1 {
		t.Errorf("log:\n%s", text)
	}
}

func TestSyncStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSaver(SaverOptions{Save: func() error {
			time.Sleep(time.Minute)
			return nil
		}})
		stop := runSaver(t, s)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s.Changed()
		if err := s.Sync(ctx); err != context.DeadlineExceeded {
			t.Errorf("during a slow save: %v", err)
		}
		fixture.Must(t, stop(), s.Sync(t.Context()))
		s.Changed()
		if err := s.Sync(t.Context()); err != ErrStopped {
			t.Errorf("after the stop: %v", err)
		}
	})
}
