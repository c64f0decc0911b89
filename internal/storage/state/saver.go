package state

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// ErrStopped is the error of a Sync that no Run will serve.
var ErrStopped = errors.New("cannot save during shutdown")

// SaverOptions configure a Saver. Only Save is required.
type SaverOptions struct {
	// Save makes all earlier changes durable, including those of a call that failed. Calls do not overlap.
	Save func() error

	// Delay is the time from a change to its save by Run. With 0 the change waits for the next tick.
	Delay time.Duration
	// Retry is the pause after which Run repeats a failed save. With 0 it does so at the next tick.
	Retry time.Duration

	// Interval is the time between ticks, which are those of wake.Tick. With 0 there are none.
	Interval time.Duration
	// Unaligned counts the Interval from Run's last save or tick instead.
	Unaligned bool
	// Activity slows the ticks down while it is idle and saves succeed.
	Activity *wake.Activity
	// Due reports whether a tick calls Save although no change was announced. It does not overlap
	// with Save. By default every tick does.
	Due func() bool

	// Logger gets "cannot save Subject; Effect" once for consecutive failures, and a line when they end.
	Logger          *slog.Logger
	Subject, Effect string
}

// A Saver decides when a state is saved. Changes made during one save share the next (group commit).
// It touches no file, so the owner's Save function alone decides what a power cut leaves.
//
// It is safe for concurrent use. Changed, Soon, Include and Err never wait for a save, and may be called under
// the owner's locks. Lock order: saving, the owner's locks, mu.
type Saver struct {
	o       SaverOptions
	changed wake.Signal
	urgent  wake.Signal
	stopped chan struct{} // closed when Run returns
	stop    sync.Once

	saving longlock.Mutex // held across a save

	mu      sync.Mutex
	next    *Batch   // nil unless changes wait for a save to begin
	running []*Batch // those that get the result of the running save
	err     error    // of the last save
}

// NewSaver returns a Saver with nothing to save.
func NewSaver(o SaverOptions) *Saver {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Saver{o: o, changed: wake.NewSignal(), urgent: wake.NewSignal(), stopped: make(chan struct{})}
}

// Changed announces a change that has been made, and returns its batch.
func (s *Saver) Changed() *Batch {
	b := s.join()
	s.changed.Notify()
	return b
}

// Soon is Changed, and makes Run save without delay.
func (s *Saver) Soon() {
	s.join()
	s.urgent.Notify()
}

// Save is Changed and Flush.
func (s *Saver) Save() error { return s.join().Flush() }

// Flush returns nil once all announced changes are durable. It saves on the caller's goroutine, and needs no Run.
func (s *Saver) Flush() error {
	s.mu.Lock()
	b := s.newestLocked()
	s.mu.Unlock()
	if b == nil {
		return nil
	}
	return b.Flush()
}

// Sync is Flush for a caller that must be able to stop waiting. It leaves the save to Run.
func (s *Saver) Sync(ctx context.Context) error {
	s.mu.Lock()
	b := s.newestLocked()
	if s.next != nil {
		s.urgent.Notify()
	}
	s.mu.Unlock()
	if b == nil {
		return nil
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-b.done:
	case <-s.stopped:
	}
	if !b.finished() {
		return ErrStopped
	}
	return b.err
}

// Err returns why the last save failed, or nil if it succeeded.
func (s *Saver) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Lock waits for a running save, and delays others until Unlock.
func (s *Saver) Lock() { s.saving.Lock() }

// Unlock lets saves run again.
func (s *Saver) Unlock() { s.saving.Unlock() }

// Include gives all changes announced so far the result of the running save, so that they cause no further one.
// Only the Save function may call it: under the lock that guards the changes, when it takes them.
func (s *Saver) Include() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil {
		s.running, s.next = append(s.running, s.next), nil
	}
	drain(s.urgent)
}

// join returns the batch of the next save.
func (s *Saver) join() *Batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.joinLocked()
}

func (s *Saver) joinLocked() *Batch {
	if s.next == nil {
		s.next = &Batch{saver: s, done: make(chan struct{})}
	}
	return s.next
}

// newestLocked returns the batch of the newest change, or nil if that is durable.
func (s *Saver) newestLocked() *Batch {
	if s.next == nil && len(s.running) > 0 {
		return s.running[0]
	}
	return s.next
}

// saveLocked runs one save and publishes its result. The caller holds saving.
func (s *Saver) saveLocked() {
	s.Include()
	err := s.o.Save()
	switch before := s.Err(); {
	case errors.Is(err, ErrSteppedDown) && before == nil:
		s.o.Logger.Info("the slaves have not confirmed the last save of " + s.o.Subject)
	case err != nil && before == nil:
		s.o.Logger.Error("cannot save "+s.o.Subject+"; "+s.o.Effect, "err", err)
	case err == nil && before != nil:
		s.o.Logger.Info("saved " + s.o.Subject + " again")
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.joinLocked() // the changes are still unsaved
	}
	for _, b := range s.running {
		b.err = err
		close(b.done)
	}
	s.running, s.err = nil, err
}

// A Batch is the changes that share the result of one save.
type Batch struct {
	saver *Saver
	start sync.Once
	done  chan struct{}
	err   error // set before done is closed
}

// Flush returns the result of the batch's save, which it runs unless another goroutine does.
func (b *Batch) Flush() error {
	if b.finished() {
		return b.err
	}
	b.saver.Lock()
	defer b.saver.Unlock()
	if !b.finished() {
		b.saver.saveLocked()
	}
	return b.err
}

// Start calls Flush on one goroutine for the whole batch. The channel is closed once Flush no longer waits.
func (b *Batch) Start() <-chan struct{} {
	b.start.Do(func() {
		go func() { _ = b.Flush() }()
	})
	return b.done
}

func (b *Batch) finished() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}
