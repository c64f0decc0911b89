// Package serving holds the part that serves a role now. A node has one Slot per role, through which status,
// the console, control calls and reloads reach that part.
package serving

import (
	"context"
	"sync"
)

// A Slot holds a part that role changes and the node's stop take away. The zero value is empty. No method waits
// for a role change.
type Slot[T any] struct {
	// Fallback takes the place of a missing part. It must be set before the slot is shared.
	Fallback T

	mu      sync.Mutex
	current *occupant[T]
}

type occupant[T any] struct {
	part     T
	stopping context.Context
	users    sync.WaitGroup
}

// Hold puts part into the empty slot at once, and returns a replacement for run, the part's Run method. When its
// context ends, the replacement cancels the requests that use the part. It returns only after all calls of Use and
// Inspect have, so the caller may then close the part's spool.
func (s *Slot[T]) Hold(part T, run func(context.Context) error) func(context.Context) error {
	stopping, stop := context.WithCancel(context.Background())
	o := &occupant[T]{part: part, stopping: stopping}
	s.set(o)
	return func(ctx context.Context) error {
		defer o.users.Wait()
		defer s.set(nil)
		defer stop()
		defer context.AfterFunc(ctx, stop)()
		return run(ctx)
	}
}

func (s *Slot[T]) set(o *occupant[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = o
}

// enter returns the occupant with one more user counted, or nil.
func (s *Slot[T]) enter() *occupant[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.current.users.Add(1)
	}
	return s.current
}

// Load returns the part, or Fallback once the part has been told to stop. It does not keep the part's spool open.
func (s *Slot[T]) Load() T {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil || s.current.stopping.Err() != nil {
		return s.Fallback
	}
	return s.current.part
}

// Use runs a request on the part. f's context also ends when the part is told to stop. From then on, Use returns
// false without calling f.
func (s *Slot[T]) Use(ctx context.Context, f func(context.Context, T)) bool {
	o := s.enter()
	if o == nil {
		return false
	}
	defer o.users.Done()
	if o.stopping.Err() != nil {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.stopping, cancel)()
	f(ctx, o.part)
	return true
}

// Inspect calls f with the part until that has stopped, and then with Fallback. So probes notice a stop that
// hangs on the disk.
func (s *Slot[T]) Inspect(f func(T)) {
	o := s.enter()
	if o == nil {
		f(s.Fallback)
		return
	}
	defer o.users.Done()
	f(o.part)
}
