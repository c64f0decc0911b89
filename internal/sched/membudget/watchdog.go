package membudget

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// StallTimeout is how long a peer may transfer nothing while others wait for its memory.
	StallTimeout = 2 * time.Second
	// SlowTimeout is how long a transfer may keep others waiting before it counts as slow. Slow
	// transfers may keep half of a share, so that a slow link still completes a large message.
	SlowTimeout = 10 * time.Second

	checkInterval = StallTimeout / 4
	minProgress   = 1 << 10 // bytes in a StallTimeout; less counts as nothing
)

// ErrEvicted is the reason for closing a connection that a Watchdog has evicted.
var ErrEvicted = errors.New("the peer is too slow, and other connections wait for the memory that it holds")

// A Watchdog evicts the holder of a lease whose peer stalls or is slow while other requests wait
// for the same share. It does nothing while nobody waits. A nil *Watchdog is valid and inactive.
type Watchdog struct {
	lease Lease // a copy, never released
	evict func(error)
	bytes atomic.Int64 // transferred since progress was last noted

	mu                sync.Mutex
	timer             *time.Timer // nil once stopped
	stalled, blocking time.Duration
	position          func() int64 // may be nil; see WatchOutput
	polled            bool
	last              int64 // result of position
	slow              bool  // the lease is counted in share.slow
}

// Watch starts a Watchdog for one transfer. It calls evict with ErrEvicted at most once, on
// another goroutine; evict must make the transfer fail and must not wait for it.
func (l *Lease) Watch(evict func(error)) *Watchdog { return l.WatchOutput(evict, nil) }

// WatchOutput is Watch for a response. It also polls position, on another goroutine, and counts every
// change as that many bytes of progress. Completed writes alone would make a slow peer look stalled:
// a write may wait behind others, and the kernel resumes it only once much of its buffer is free.
func (l *Lease) WatchOutput(evict func(error), position func() int64) *Watchdog {
	if l.share == nil || l.Size() == 0 {
		return nil
	}
	w := &Watchdog{lease: *l, evict: evict, position: position}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(checkInterval, w.check)
	return w
}

// Progress records that n bytes were transferred.
func (w *Watchdog) Progress(n int) {
	if w != nil {
		w.bytes.Add(int64(n))
	}
}

// Reader returns r with its progress recorded.
func (w *Watchdog) Reader(r io.Reader) io.Reader {
	if w == nil {
		return r
	}
	return watchedReader{r, w}
}

type watchedReader struct {
	io.Reader
	watchdog *Watchdog
}

func (r watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.watchdog.Progress(n)
	return n, err
}

// Writer returns out with its progress recorded after each write.
func (w *Watchdog) Writer(out io.Writer) io.Writer {
	if w == nil {
		return out
	}
	return watchedWriter{out, w}
}

type watchedWriter struct {
	io.Writer
	watchdog *Watchdog
}

func (w watchedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.watchdog.Progress(n)
	return n, err
}

// Stop ends the watch. No call of evict is running or follows once it returns.
func (w *Watchdog) Stop() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
	if s := w.lease.share; w.slow {
		w.slow = false
		s.mu.Lock()
		defer s.mu.Unlock()
		s.slow -= int64(w.lease.Size())
	}
}

func (w *Watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	w.poll()
	if w.stalled += checkInterval; w.bytes.Load() >= minProgress {
		w.bytes.Store(0)
		w.stalled = 0
	}
	if w.mayContinue() {
		w.timer.Reset(checkInterval)
		return
	}
	w.timer = nil
	w.lease.share.evictions.Add(1)
	w.evict(ErrEvicted)
}

func (w *Watchdog) poll() {
	if w.position == nil {
		return
	}
	now := w.position()
	if w.polled {
		w.bytes.Add(max(now-w.last, w.last-now))
	}
	w.last, w.polled = now, true
}

func (w *Watchdog) mayContinue() bool {
	s := w.lease.share
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.reserve.queue) == 0 && (len(s.main.queue) == 0 || w.lease.main == 0) {
		w.blocking = 0
		return true
	}
	if w.stalled >= StallTimeout {
		// Peers tend to stall together, as when a network fails. In order of arrival, a new request
		// would wait for the timeout of each of them.
		s.main.newestFirst()
		s.reserve.newestFirst()
		return false
	}
	if w.blocking += checkInterval; w.blocking < SlowTimeout || w.slow {
		return true
	}
	size := int64(w.lease.Size())
	if w.slow = s.slow+size <= s.main.limit/2; w.slow {
		s.slow += size
	}
	return w.slow
}
