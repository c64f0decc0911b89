package syslog

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// shortLine is the size in bytes of a connection's read buffer, and of the longest line that needs no lease.
const shortLine = 2 << 10

// frames splits a stream into lines by both methods of RFC 6587, chosen for each line: "LENGTH <PRI>"
// starts an octet-counted line, and any other line ends with a line feed or with the zero byte that libc sends.
type frames struct {
	in        *bufio.Reader
	limit     int    // bytes that are kept of a line
	line      []byte // in short or in long
	short     []byte
	delimited bool  // the last line was not counted
	err       error // of a read, which the bufio.Reader reports only once

	budget    *membudget.Budget
	interrupt func() // makes reads fail; called if a long line stalls while others wait for its memory
	lease     membudget.Lease
	long      *membudget.Buffer
	watchdog  *membudget.Watchdog
}

// newFrames returns a reader of lines. The caller must call release.
func newFrames(r io.Reader, limit int, budget *membudget.Budget, interrupt func()) *frames {
	return &frames{in: bufio.NewReaderSize(r, shortLine), limit: limit, budget: budget, interrupt: interrupt, lease: budget.Lease(membudget.Input)}
}

// next returns a line, valid until the next call, and whether its end is missing. It returns an
// unfinished last line together with the error. Ending ctx ends a wait for memory.
func (f *frames) next(ctx context.Context) (line []byte, cut bool, err error) {
	f.release()
	defer func() { f.watchdog.Stop() }()
	length, counted := f.count()
	if counted {
		f.delimited = false
		err = f.readCounted(ctx, length)
		return f.line, len(f.line) < length, err
	}
	cut, err = f.readDelimited(ctx)
	f.delimited = f.delimited || len(f.line) > 0 // some senders add a line feed to counted lines
	return f.line, cut, err
}

// release empties the line and gives back the memory of a long one.
func (f *frames) release() {
	f.budget.Recycle(f.long)
	f.lease.Release()
	f.line, f.long, f.watchdog = f.short[:0], nil, nil
}

// count consumes an octet count if one comes. Ordinary lines start with numbers too, so a valid priority must
// follow, and after an uncounted line also the start of a header. It reads nothing beyond the end of a line.
func (f *frames) count() (length int, ok bool) {
	const maxDigits = 9
	length, digits := f.peekNumber(0, maxDigits)
	if length == 0 || f.peek(0) == '0' || f.peek(digits) != ' ' || !f.priorityAt(digits+1, length) && !f.compressedAt(digits+1) {
		return 0, false
	}
	_, _ = f.in.Discard(digits + 1) // cannot fail: they are buffered
	return length, true
}

// priorityAt reports whether a counted line of the given length starts at an offset.
func (f *frames) priorityAt(offset, length int) bool {
	const maxDigits = 3
	if f.peek(offset) != '<' {
		return false
	}
	priority, n := f.peekNumber(offset+1, maxDigits)
	end := offset + 1 + n
	if n == 0 || priority >= len(facilities)*len(severities) || f.peek(end) != '>' || length < n+len("<>") {
		return false
	}
	return !f.delimited || length == n+len("<>") || f.peek(end+1) > ' '
}

// compressedAt reports whether a message that rsyslog has compressed starts at an offset. Such messages are
// counted, and alternate with plain ones, which survive only if the count is respected.
func (f *frames) compressedAt(offset int) bool {
	return f.peek(offset) == 'z' && f.peek(offset+1) == 'x' && strings.IndexByte(zlibFlags, f.peek(offset+2)) >= 0
}

// foreignOpening returns the name of the other protocol with which the stream starts, or "". It consumes
// nothing, and waits for no byte after the first line.
func (f *frames) foreignOpening() string {
	for seen := 0; seen < shortLine; {
		if f.peek(seen); f.in.Buffered() == seen {
			break
		}
		head, _ := f.in.Peek(f.in.Buffered())
		text := bytes.TrimLeft(head, blank)
		if startsCounted(text) {
			break
		}
		if name := foreignProtocol(head); name != "" || bytes.ContainsAny(text, "\n\x00") {
			return name
		}
		seen = len(head)
	}
	return ""
}

// peek returns the byte at an offset, or 0 if the stream ends before it.
func (f *frames) peek(offset int) byte {
	if f.err == nil && offset >= f.in.Buffered() {
		_, f.err = f.in.Peek(offset + 1)
	}
	if offset >= f.in.Buffered() {
		return 0
	}
	ahead, _ := f.in.Peek(offset + 1)
	return ahead[offset]
}

func (f *frames) peekNumber(offset, maxDigits int) (value, digits int) {
	for ; digits < maxDigits; digits++ {
		c := f.peek(offset + digits)
		if c < '0' || c > '9' {
			break
		}
		value = 10*value + int(c-'0')
	}
	return value, digits
}

func (f *frames) readCounted(ctx context.Context, length int) error {
	for length > 0 {
		part, err := f.buffered()
		if err != nil {
			return err
		}
		part = part[:min(len(part), length)]
		length -= len(part)
		if err := f.consume(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

func (f *frames) readDelimited(ctx context.Context) (cut bool, err error) {
	for {
		part, err := f.buffered()
		if err != nil {
			return cut || !errors.Is(err, io.EOF), err
		}
		end := bytes.IndexAny(part, "\n\x00")
		if end >= 0 {
			part = part[:end]
		}
		excess := part[min(len(part), f.limit-len(f.line)):]
		cut = cut || len(bytes.TrimRight(excess, "\r")) > 0
		if err := f.consume(ctx, part); err != nil {
			return true, err
		}
		if end >= 0 {
			_, err = f.in.Discard(1)
			return cut, err
		}
	}
}

// buffered waits for a byte and returns all that have arrived, without consuming them.
func (f *frames) buffered() ([]byte, error) {
	if f.peek(0); f.in.Buffered() == 0 {
		return nil, f.err
	}
	return f.in.Peek(f.in.Buffered())
}

// consume removes part from the read buffer, and appends to the line as much of it as the limit allows.
func (f *frames) consume(ctx context.Context, part []byte) error {
	kept := part[:min(len(part), f.limit-len(f.line))]
	if f.long == nil && len(f.line)+len(kept) > shortLine {
		if err := f.lease.Acquire(ctx, membudget.BufferSize(f.limit)); err != nil {
			return err
		}
		f.long, f.watchdog = f.budget.Buffer(f.limit), f.lease.Watch(func(error) { f.interrupt() })
		f.line = append(f.long.Bytes[:0], f.line...)
	}
	if f.line = append(f.line, kept...); f.long == nil {
		f.short = f.line
	}
	f.watchdog.Progress(len(part))
	_, _ = f.in.Discard(len(part)) // cannot fail: they are buffered
	return nil
}
