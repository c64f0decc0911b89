package state

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// Run saves until ctx ends, which counts as a last tick. It returns the error of the save at that tick.
func (s *Saver) Run(ctx context.Context) error {
	defer s.stop.Do(func() { close(s.stopped) })
	s.Loop(ctx)
	s.tick()
	return s.Flush()
}

// Loop is Run without the last tick, for an owner whose last save differs or must follow other steps.
func (s *Saver) Loop(ctx context.Context) {
	nextTick := s.nextTick
	if s.o.Activity != nil {
		ticker := s.o.Activity.NewTicker(s.o.Interval)
		defer ticker.Stop()
		nextTick = ticker.Next
	}
	for s.await(ctx, nextTick()) {
		drain(s.changed)
		if s.Flush() == nil {
			continue
		}
		if s.o.Activity != nil {
			s.o.Activity.Note()
		}
		if s.o.Retry > 0 && wake.Sleep(ctx, s.o.Retry) {
			s.urgent.Notify()
		}
	}
}

func (s *Saver) nextTick() <-chan time.Time {
	switch {
	case s.o.Interval == 0:
		return nil
	case s.o.Unaligned:
		return time.After(s.o.Interval)
	}
	return wake.Tick(s.o.Interval)
}

// await waits until the announced changes are to be saved. It returns false if ctx ends first.
func (s *Saver) await(ctx context.Context, tick <-chan time.Time) bool {
	var changed wake.Signal
	if s.o.Delay > 0 {
		changed = s.changed
	}
	var delayed <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return false
		case <-changed:
			changed, delayed = nil, time.After(s.o.Delay)
		case <-delayed:
			return true
		case <-s.urgent:
			return true
		case <-tick:
			s.tick()
			return true
		}
	}
}

// tick announces a change if a save is due.
func (s *Saver) tick() {
	s.Lock()
	defer s.Unlock()
	if s.o.Due == nil || s.o.Due() {
		s.join()
	}
}

func drain(s wake.Signal) {
	select {
	case <-s:
	default:
	}
}
