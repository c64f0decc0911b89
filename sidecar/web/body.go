package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
)

const (
	firstBuffer = 2 << 10   // bytes for a body of unknown length
	maxUnleased = 256 << 10 // bytes up to which that buffer may grow in spare memory
	// firstLease is the next size, in bytes. It doubles from there, and leaves space for the read
	// that finds the end of a body whose length is a power of two.
	firstLease = 576 << 10
)

var (
	errNoMemory = health.OverLimit("memory", protocol.Busy("other requests have held all memory for too long; send again later"))
	errTooSlow  = health.OverLimit("memory", protocol.Busy("the request body arrives too slowly, and other requests wait for its memory; send again later"))
)

// A body is the content of one request, and the memory that the request has leased.
type body struct {
	budget                *membudget.Budget
	spare, input, staging membudget.Lease
	buffer                *membudget.Buffer
	text                  []byte // in buffer
	// unhurried means that the time limit applies to each slowPart of the body, and not to the whole.
	unhurried bool
	evicted   atomic.Bool
}

func newBody(b *membudget.Budget) body {
	return body{budget: b, spare: b.Lease(membudget.Spare), input: b.Lease(membudget.Input), staging: b.Lease(membudget.Staging)}
}

// read returns the body of r, which is valid until release. It waits in turn for the memory of a
// large body, and reads nothing meanwhile.
func (b *body) read(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, &http.MaxBytesError{Limit: limit}
	}
	in, longest := http.MaxBytesReader(w, r.Body, limit), int(limit)
	if b.unhurried {
		in = &unhurriedReader{ReadCloser: in, control: http.NewResponseController(w), evicted: &b.evicted}
	}
	size := firstBuffer
	if r.ContentLength >= 0 {
		longest = int(r.ContentLength)
		size = max(longest+1, firstBuffer) // the read that finds the end needs space
	}
	for ; size <= membudget.Allowance || size <= maxUnleased && r.ContentLength < 0 && b.spare.TryResize(size); size *= 2 {
		if ended, err := b.fill(in, size); ended || err != nil {
			return b.text, err
		}
	}
	if r.ContentLength < 0 {
		size = firstLease
	}
	control, left := http.NewResponseController(w), patience
	for ; ; size *= 2 {
		size = membudget.BufferSize(min(size, longest+1))
		if err := grow(r.Context(), &b.input, size-b.input.Size()); err != nil {
			return nil, err
		}
		b.spare.Release()
		began := time.Now()
		_ = control.SetReadDeadline(began.Add(left)) // waits for memory do not count
		if ended, err := b.fillWatched(control, in, size); ended || err != nil {
			return b.text, err
		}
		if size > longest {
			return nil, errors.New("it is longer than its Content-Length")
		}
		if !b.unhurried {
			left -= time.Since(began)
		}
	}
}

// watch ends the read of a slow client while others wait for its memory.
func (b *body) watch(control *http.ResponseController) *membudget.Watchdog {
	return b.input.Watch(func(error) {
		b.evicted.Store(true)
		_ = control.SetReadDeadline(time.Now())
	})
}

// fillWatched is fill for a leased buffer.
func (b *body) fillWatched(control *http.ResponseController, in io.Reader, size int) (ended bool, err error) {
	watchdog := b.watch(control)
	ended, err = b.fill(watchdog.Reader(in), size)
	if watchdog.Stop(); b.evicted.Load() {
		return false, errTooSlow
	}
	return ended, err
}

// fill moves the text into a buffer of size bytes, and reads until that is full or the body ends.
func (b *body) fill(in io.Reader, size int) (ended bool, err error) {
	larger := b.budget.Buffer(size)
	n := copy(larger.Bytes, b.text)
	b.budget.Recycle(b.buffer)
	for n < len(larger.Bytes) && err == nil {
		var more int
		more, err = in.Read(larger.Bytes[n:])
		n += more
	}
	b.buffer, b.text = larger, larger.Bytes[:n:n]
	if err == io.EOF { //nolint:errorlint // a reader's end is never wrapped, and a wrapped one is a failure
		return true, nil
	}
	return false, err
}

// convert replaces the text by the result of c, which may have up to limit bytes. If c cannot tell the
// size in advance, convert repeats it with larger buffers.
func (b *body) convert(ctx context.Context, c converter, limit int) error {
	held := b.input.Size()
	for size := min(c.estimate(b.text), limit); ; size = min(4*max(size, firstBuffer), limit) {
		spare, allocated := c.overhead(size)
		if err := growTo(ctx, &b.input, held+membudget.BufferSize(size+spare)+allocated); err != nil {
			return err
		}
		out := b.budget.Buffer(size + spare)
		n, err := c.convert(out.Bytes[:size], b.text)
		if err == nil {
			b.budget.Recycle(b.buffer)
			b.buffer, b.text = out, out.Bytes[:n:n]
			b.spare.Release()
			b.input.Shrink(len(out.Bytes))
			return nil
		}
		if b.budget.Recycle(out); !errors.Is(err, io.ErrShortBuffer) {
			return err
		}
		if size == limit {
			return tooLarge(fmt.Sprintf("the decoded request body is over the limit of %d bytes", limit))
		}
	}
}

// stage waits for the size bytes that parsing and storing the body take.
func (b *body) stage(ctx context.Context, size int) error {
	if size <= membudget.Allowance {
		return nil
	}
	return grow(ctx, &b.staging, size)
}

// releaseAllBut gives back the text and all memory except size bytes of staging.
func (b *body) releaseAllBut(size int) {
	b.budget.Recycle(b.buffer)
	b.buffer, b.text = nil, nil
	b.spare.Release()
	b.input.Release()
	b.staging.Shrink(size)
}

// release gives back all memory. It may be called again.
func (b *body) release() { b.releaseAllBut(0) }

// growTo makes a lease at least size bytes. If it must wait, it asks for more than a small request
// does, as Lease.Grow requires of a holder that grows repeatedly.
func growTo(ctx context.Context, lease *membudget.Lease, size int) error {
	if missing := size - lease.Size(); missing > 0 && !lease.TryGrow(missing) {
		return grow(ctx, lease, max(missing, firstLease))
	}
	return nil
}

// grow waits for size more bytes, for as long as a client is expected to wait for its response.
func grow(ctx context.Context, lease *membudget.Lease, size int) error {
	if lease.TryGrow(size) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if lease.Grow(ctx, size) != nil {
		return errNoMemory
	}
	return nil
}
