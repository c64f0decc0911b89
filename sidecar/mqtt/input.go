package mqtt

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

const (
	slabSize    = 16 << 10 // bytes that small packets are cut from
	smallPacket = slabSize / 4

	// Up to maxFastReaders connections read with a large buffer and a slab, and keep those and their
	// grown stack for lingerTime after a packet. Further ones read with a small buffer.
	maxFastReaders           = 256
	lingerTime               = time.Second
	largeBuffer, smallBuffer = 8 << 10, 512 // bytes
)

// An input is the buffers that a connection borrows while it reads.
type input struct {
	*bufio.Reader
	pending []byte // read while the connection was idle
	stream  io.Reader
	slab    []byte
	fast    bool
}

// A source reads the pending bytes of an input, and then its stream.
type source input

func (s *source) Read(p []byte) (int, error) {
	if len(s.pending) == 0 {
		return s.stream.Read(p)
	}
	n := copy(p, s.pending)
	s.pending = s.pending[n:]
	return n, nil
}

var (
	fastInputs  = sync.Pool{New: func() any { return &input{Reader: bufio.NewReaderSize(nil, largeBuffer), fast: true} }}
	smallInputs = sync.Pool{New: func() any { return &input{Reader: bufio.NewReaderSize(nil, smallBuffer)} }}
)

// borrowInput returns an input that reads pending and then stream. returnInput must follow.
func (d *Door) borrowInput(pending []byte, stream io.Reader) *input {
	from := &fastInputs
	if d.fastReaders.Add(1) > maxFastReaders {
		d.fastReaders.Add(-1)
		d.smallReaders.Add(1)
		from = &smallInputs
	}
	in := from.Get().(*input)
	in.pending, in.stream = pending, stream
	in.Reset((*source)(in))
	return in
}

func (d *Door) returnInput(in *input) {
	if in.pending, in.stream = nil, nil; in.fast {
		d.fastReaders.Add(-1)
		fastInputs.Put(in)
	} else {
		d.smallReaders.Add(-1)
		smallInputs.Put(in)
	}
}

// rest returns a copy of the bytes that have left the stream and are not consumed.
func (in *input) rest() []byte {
	buffered, _ := in.Peek(in.Buffered())
	return slices.Concat(buffered, in.pending)
}

// allocate returns n bytes that are never reused, so that messages can refer to them.
func (in *input) allocate(n int) (b []byte) {
	if n > smallPacket {
		membudget.Allocate(n, func() { b = make([]byte, n) })
		return b
	}
	if !in.fast {
		return make([]byte, n)
	}
	if n > len(in.slab) {
		in.slab = make([]byte, slabSize)
	}
	b, in.slab = in.slab[:n:n], in.slab[n:]
	return b
}

// serveInput continues after awaitInput has read n bytes, until the connection is idle again or ends.
func (c *connection) serveInput(n int, err error) {
	if n == 0 && err != nil {
		c.fail(c.timeoutError(err, c.keepAlive))
		return
	}
	in := c.door.borrowInput(c.first[:n], c.stream)
	if _, err = in.Peek(1); err == nil {
		err = c.readUntilIdle(in)
	}
	if err != nil {
		c.unread = in.rest()
	}
	c.door.returnInput(in)
	if err != nil {
		c.fail(c.timeoutError(err, c.progressTimeout()))
		return
	}
	c.idle()
}

// readUntilIdle handles packets. If it returns nil, nothing is buffered and the keep-alive deadline is set.
func (c *connection) readUntilIdle(in *input) error {
	var lingered time.Duration
	if c.session == nil {
		if err := c.handshake(in); errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
	for in.Buffered() > 0 {
		err := c.readPacket(in)
		if err == nil && in.fast && in.Buffered() == 0 {
			lingered, err = c.linger(in)
		}
		if err != nil {
			return err
		}
	}
	if c.keepAlive == 0 {
		return c.setReadTimeout(0)
	}
	return c.setReadTimeout(c.keepAlive - lingered) // the shortest keep-alive is above lingerTime
}

// linger waits briefly for more input. It returns how long it waited in vain.
func (c *connection) linger(in *input) (time.Duration, error) {
	if err := c.setReadTimeout(lingerTime); err != nil {
		return 0, err
	}
	_, err := in.Peek(1)
	if err != nil && errors.Is(err, os.ErrDeadlineExceeded) {
		return lingerTime, nil
	}
	return 0, err
}

// setReadTimeout sets the read deadline; 0 means none. It fails if the connection has been hung up,
// because it may just have replaced the deadline that hangUp set.
func (c *connection) setReadTimeout(timeout time.Duration) error {
	if c.readDeadline = (time.Time{}); timeout > 0 {
		c.readDeadline = time.Now().Add(timeout)
	}
	_ = c.conn.SetReadDeadline(c.readDeadline)
	return context.Cause(c.reading)
}

// expect sets the deadline for the next n bytes of a packet, unless they have arrived. During the
// handshake its deadline stays.
func (c *connection) expect(in *input, n int) error {
	if in.Buffered() >= n || c.session == nil {
		return nil
	}
	return c.setReadTimeout(c.progressTimeout())
}

// readBody reads the n bytes after a fixed header. lease is the memory for them.
func (c *connection) readBody(in *input, n int, lease membudget.Lease) ([]byte, error) {
	body, from := in.allocate(n), io.Reader(in.Reader)
	if in.Buffered() < n {
		watchdog := lease.Watch(c.hangUp)
		defer watchdog.Stop()
		from = watchdog.Reader(from)
	}
	for c.bodyLeft = n; c.bodyLeft > 0; {
		if err := c.expect(in, c.bodyLeft); err != nil {
			return nil, err
		}
		read, err := io.ReadAtLeast(from, body[n-c.bodyLeft:], min(c.bodyLeft, progressBytes))
		if c.bodyLeft -= read; err != nil {
			return nil, err
		}
	}
	return body, nil
}
