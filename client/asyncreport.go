package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"sync"
	"time"
)

// abortWait is how long a close that has run out of time still waits for the callbacks of the failed messages.
const abortWait = time.Second

// finishLocked releases the body of a batch whose outcomes are known, and queues its callbacks.
func (s *sendPipeline) finishLocked(b *asyncBatch) {
	s.unsent -= len(*b.body) + b.overhead
	s.unreported += b.overhead
	releaseBatchBuffer(b.body)
	b.body = nil
	s.space.notify()
	s.finished = append(s.finished, b)
	if !s.reporting {
		s.reporting = true
		go s.runCallbacks()
	}
}

// runCallbacks reports finished batches until none is left.
func (s *sendPipeline) runCallbacks() {
	for b := s.nextFinished(nil); b != nil; b = s.nextFinished(b) {
		from := 0
		for _, outcome := range b.outcomes {
			s.report(b.topic.name, b.entries[from:outcome.end], outcome)
			from = outcome.end
		}
	}
}

// inSendCallback reports whether runCallbacks is on the caller's stack. Callbacks get no context that
// could say so. It is slow, and only called when the buffer is full.
func inSendCallback() bool {
	name := runtime.FuncForPC(reflect.ValueOf((*sendPipeline).runCallbacks).Pointer()).Name()
	var callers [64]uintptr
	for skip := 0; ; skip += len(callers) {
		n := runtime.Callers(skip, callers[:])
		for _, pc := range callers[:n] {
			if runtime.FuncForPC(pc-1).Name() == name {
				return true
			}
		}
		if n < len(callers) {
			return false
		}
	}
}

// nextFinished releases a reported batch, if any, and returns the next one to report, or nil.
func (s *sendPipeline) nextFinished(reported *asyncBatch) *asyncBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reported != nil {
		s.releaseLocked(reported)
	}
	if len(s.finished) == 0 {
		s.reporting = false
		return nil
	}
	b := s.finished[0]
	s.finished[0], s.finished = nil, s.finished[1:]
	b.releaseKeysLocked()
	return b
}

// releaseKeysLocked lets a key start afresh after its last message, or when its failure is about to be reported.
func (b *asyncBatch) releaseKeysLocked() {
	from := 0
	for _, outcome := range b.outcomes {
		for _, entry := range b.entries[from:outcome.end] {
			key := entry.key
			if key == nil {
				continue
			}
			key.messages--
			if (key.messages == 0 || key.failure != nil && retryable(outcome.err)) && b.topic.keys[key.name] == key {
				delete(b.topic.keys, key.name)
			}
		}
		from = outcome.end
	}
}

func (s *sendPipeline) releaseLocked(b *asyncBatch) {
	s.unreported -= b.overhead
	s.space.notify()
	s.batches--
	if b.topic.batches--; b.topic.batches == 0 {
		delete(s.topics, b.topic.name)
	}
	for w := range s.flushes {
		if b.sequence > w.sequence {
			continue
		}
		if w.batches--; w.batches == 0 {
			close(w.done)
		}
	}
}

// report runs the callbacks of the messages of one request.
func (s *sendPipeline) report(topic string, entries []asyncEntry, outcome asyncOutcome) {
	unheard := 0
	for i := range entries {
		entry := &entries[i]
		result := SendResult{QueueOffset: -1}
		if outcome.err == nil {
			result = outcome.result.next()
		}
		result.MessageID = entry.id
		s.call(entry.after, result, outcome.err)
		if entry.done != nil {
			s.call(entry.done, result, outcome.err)
		} else if outcome.err != nil {
			unheard++
		}
	}
	if unheard > 0 {
		s.failures.add(unheard, outcome.err)
		s.p.c.logger.Error("cannot send buffered messages; dropping them", "topic", topic, "messages", unheard, "err", outcome.err)
	}
}

// call runs a callback. A panic counts as a failure without a callback, and the other callbacks still run.
func (s *sendPipeline) call(callback func(SendResult, error), result SendResult, err error) {
	defer func() {
		if r := recover(); r != nil {
			s.p.c.logger.Error("send callback panicked", "id", result.MessageID, "panic", r, "stack", string(debug.Stack()))
			s.failures.add(1, errors.Join(fmt.Errorf("the callback of message %s panicked: %v", result.MessageID, r), err))
		}
	}()
	callback(result, err)
}

// A flushWaiter waits for the batches up to a sequence number.
type flushWaiter struct {
	sequence uint64
	batches  int // still unreported
	done     chan struct{}
}

// wait returns nil once all batches that exist now are reported.
func (s *sendPipeline) wait(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batches == 0 {
		return nil
	}
	w := &flushWaiter{s.sequence, s.batches, make(chan struct{})}
	s.flushes[w] = struct{}{}
	s.mu.Unlock()
	select {
	case <-w.done:
	case <-ctx.Done():
	}
	s.mu.Lock()
	delete(s.flushes, w)
	if w.batches > 0 {
		return s.withObstacleLocked(fmt.Errorf("buffered messages are still pending: %w", ctx.Err()))
	}
	return nil
}

// withObstacleLocked adds to err why buffered messages are being retried.
func (s *sendPipeline) withObstacleLocked(err error) error {
	if s.obstacle == nil {
		return err
	}
	return fmt.Errorf("%w; the last attempt: %w", err, s.obstacle)
}

func (s *sendPipeline) flush(ctx context.Context) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.closeErr, s.takeFailures())
}

func (s *sendPipeline) takeFailures() error {
	if n, first := s.failures.take(); n > 0 {
		return fmt.Errorf("%d asynchronous sends failed; the first: %w", n, first)
	}
	return nil
}

// close rejects new messages and waits for the buffered ones. It fails those that are left when ctx ends.
func (s *sendPipeline) close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	s.space.notify()
	s.mu.Unlock()
	timeout := s.wait(ctx)
	s.abort()
	if timeout != nil {
		timeout = fmt.Errorf("producer %s was %w while %w", s.p.o.Group, ErrClosed, timeout)
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortWait)
		defer cancel()
		if s.wait(grace) != nil {
			s.p.c.logger.Warn("producer closes while a send callback is still running", "group", s.p.o.Group)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	err := errors.Join(timeout, s.takeFailures())
	s.closeErr = errors.Join(s.closeErr, err)
	return err
}

// A failureTally counts failures and keeps the first error. It is safe for concurrent use.
type failureTally struct {
	mu    sync.Mutex
	count int
	first error
}

func (t *failureTally) add(count int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count == 0 {
		t.first = err
	}
	t.count += count
}

// take returns the tally and resets it.
func (t *failureTally) take() (count int, first error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	count, first = t.count, t.first
	t.count, t.first = 0, nil
	return count, first
}
