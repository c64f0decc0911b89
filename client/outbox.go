package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// Errors of an Outbox.
var (
	ErrOutboxFull   = errors.New("the outbox is full")
	ErrOutboxClosed = errors.New("the outbox has stopped")
)

// OutboxOptions configure an Outbox.
type OutboxOptions struct {
	Messages int // that wait at most; default 1024
	Bytes    int // of their bodies and properties; default 4 MiB
	// Done hears once of every message that Put took, in order, on the goroutine of Run: that it
	// is stored, refused for good, or left over (ErrOutboxClosed; the first of those may be stored).
	// Nil logs what is lost.
	Done func(m *message.Message, r SendResult, err error)
}

// An Outbox is a small queue in memory before a Producer, for programs that must not wait, as
// while their sidecar restarts. What waits here is lost with the process. It sends one message
// at a time, in order. Its methods are safe for concurrent use.
type Outbox struct {
	p    *Producer
	o    OutboxOptions
	work wake.Signal // one token: waiting grew

	started chan struct{} // closed by Run
	start   sync.Once

	mu      sync.Mutex
	waiting []*message.Message // the first is being sent
	bytes   int
	empty   chan struct{} // closed when waiting is; nil unless Flush waits
	closed  bool
}

// NewOutbox sends nothing before Run.
func NewOutbox(p *Producer, o OutboxOptions) *Outbox {
	setDefault(&o.Messages, 1024)
	setDefault(&o.Bytes, 4<<20)
	return &Outbox{p: p, o: o, work: wake.NewSignal(), started: make(chan struct{})}
}

// Put takes a copy of a message and never waits. The result has its id, and the level memory.
// The errors are ErrMessage, ErrOutboxFull and ErrOutboxClosed.
func (b *Outbox) Put(m *message.Message) (SendResult, error) {
	if err := b.p.check(m); err != nil {
		return SendResult{}, err
	}
	r := SendResult{Level: protocol.LevelMemory, QueueOffset: -1}
	m = m.Clone()
	m.Properties, r.MessageID = b.p.withUniqueKey(m.Properties) // the same at every attempt
	m.BornTimestamp = cmp.Or(m.BornTimestamp, time.Now().UnixMilli())
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return SendResult{}, ErrOutboxClosed
	case len(b.waiting) >= b.o.Messages || b.bytes+payloadSize(m) > b.o.Bytes:
		return SendResult{}, ErrOutboxFull
	}
	b.waiting, b.bytes = append(b.waiting, m), b.bytes+payloadSize(m)
	b.work.Notify()
	return r, nil
}

// Flush waits until the outbox is empty, so that Done has heard of every message.
// If messages wait and Run is not called within a second, the error wraps ErrNotRunning.
func (b *Outbox) Flush(ctx context.Context) error {
	b.mu.Lock()
	if len(b.waiting) > 0 && b.empty == nil {
		b.empty = make(chan struct{})
	}
	empty := b.empty
	b.mu.Unlock()
	if empty != nil {
		select {
		case <-b.started:
		case <-time.After(time.Second): // Run's goroutine may not have been scheduled yet
			return fmt.Errorf("the outbox is %w: call Outbox.Run", ErrNotRunning)
		case <-ctx.Done():
			return ctx.Err()
		}
		select {
		case <-empty:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return ErrOutboxClosed
	}
	return nil
}

// Run sends until ctx ends; call Flush before that. It returns an error if messages are left
// over. It needs the client's Run, and must be called only once.
func (b *Outbox) Run(ctx context.Context) error {
	b.start.Do(func() { close(b.started) })
	for ctx.Err() == nil {
		if m := b.first(); m != nil {
			b.deliver(ctx, m)
			continue
		}
		b.work.Wait(ctx)
	}
	b.mu.Lock()
	b.closed = true
	left := len(b.waiting)
	b.mu.Unlock()
	if left == 0 {
		return nil
	}
	for range left {
		b.finish(b.first(), SendResult{}, ErrOutboxClosed)
	}
	return fmt.Errorf("%w with %d messages in it", ErrOutboxClosed, left)
}

func (b *Outbox) first() *message.Message {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == 0 {
		return nil
	}
	return b.waiting[0]
}

// deliver tries until the message is finished or ctx ends.
func (b *Outbox) deliver(ctx context.Context, m *message.Message) {
	hooked, after := b.p.beforeSend(ctx, m)
	out, err := b.p.prepare(hooked)
	if err != nil {
		after(SendResult{}, err)
		b.finish(m, SendResult{}, err)
		return
	}
	b.p.c.slots.number(&out)
	defer b.p.c.slots.release(&out)
	backoff := wake.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		changed := b.p.c.MasterChanged()
		round, cancel := context.WithTimeout(ctx, b.p.o.Timeout)
		r, err := b.p.sendWithRetries(round, b.p.c.ns.wrap(hooked.Topic), hooked, &out, new(placement))
		cancel()
		if err == nil || refusedForGood(err) {
			after(r, err)
			b.finish(m, r, err)
			return
		}
		wake.SleepOr(ctx, backoff.Next(), changed)
		if ctx.Err() != nil {
			after(SendResult{}, ErrOutboxClosed)
			return
		}
	}
}

func refusedForGood(err error) bool {
	switch effectiveCode(protocol.AsError(err)) {
	case protocol.MessageIllegal, protocol.InvalidParameter, protocol.NoPermission:
		return true
	}
	return errors.Is(err, ErrMessage)
}

// finish tells the fate of the first message and takes it out.
func (b *Outbox) finish(m *message.Message, r SendResult, err error) {
	size := payloadSize(m) // Done may change it
	if b.o.Done != nil {
		b.o.Done(m, r, err)
	} else if err != nil {
		b.p.c.logger.Error("message in the outbox is lost", "topic", m.Topic, "err", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting[0] = nil
	b.waiting, b.bytes = b.waiting[1:], b.bytes-size
	if len(b.waiting) == 0 && b.empty != nil {
		close(b.empty)
		b.empty = nil
	}
}
