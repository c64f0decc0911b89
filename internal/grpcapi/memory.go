package grpcapi

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/membudget"
)

const (
	// maxRequest is the size of a request in bytes, apart from the bodies of messages.
	maxRequest = 128 << 10
	// requestCopies is how often a request is in memory: as received, decoded, and as a remoting frame.
	requestCopies = 3
	prefixSize    = 5 // a flag and the length, before each gRPC message
)

func (s *Server) maxSend() int { return s.o.MaxMessage + maxRequest }

// A requestBody lets package connect read only the message for which the call has memory.
type requestBody struct {
	source   io.ReadCloser
	prefix   [prefixSize]byte
	admitted io.Reader // nil before the first message
}

func (b *requestBody) Read(p []byte) (int, error) {
	if b.admitted == nil {
		return 0, io.EOF
	}
	return b.admitted.Read(p)
}

// Close interrupts a Read, and may be called on any goroutine.
func (b *requestBody) Close() error { return b.source.Close() }

// read receives the next request message, after it has leased memory for it. It returns io.EOF if there is none.
func (c *call) read(request wireMessage) error {
	b := &c.body
	c.memory.Release()
	if _, err := io.ReadFull(b.source, b.prefix[:]); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(b.prefix[1:]))
	_, send := request.(*rmqv2.SendMessageRequest)
	switch {
	case send && size > int64(c.maxSend()):
		return failf(rmqv2.Code_MESSAGE_BODY_TOO_LARGE, "the request has %d bytes, and the limit for messages is %d", size, c.o.MaxMessage)
	case !send && size > maxRequest:
		return failf(rmqv2.Code_PAYLOAD_TOO_LARGE, "the request has %d bytes, and the limit is %d", size, maxRequest)
	}
	if err := c.leaseRequest(int(size)); err != nil {
		return err
	}
	watchdog := c.memory.Watch(func(error) { _ = b.Close() })
	defer watchdog.Stop()
	b.admitted = io.MultiReader(bytes.NewReader(b.prefix[:]), watchdog.Reader(io.LimitReader(b.source, size)))
	return c.stream.Receive(request)
}

// leaseRequest waits for the memory of a request. Waiting requests must leave part of their connection's window
// free, or the ones that have memory could not be read to their end. That also bounds what they buffer.
func (c *call) leaseRequest(size int) error {
	if size*requestCopies <= membudget.Allowance || c.memory.TryGrow(size*requestCopies) {
		return nil
	}
	buffered := int64(min(size, streamWindow))
	defer c.unread.Add(-buffered)
	if c.unread.Add(buffered) > connWindow-4*streamWindow {
		return failf(rmqv2.Code_TOO_MANY_REQUESTS, "too many large requests wait for memory; send fewer at once, or raise the server's GOMEMLIMIT")
	}
	return c.memory.Acquire(c.ctx, size*requestCopies)
}

// A responseWriter ignores the flush after each message, so that a whole response leaves together.
type responseWriter struct {
	http.ResponseWriter
	watchdog *membudget.Watchdog // may be nil
}

// Flush implements http.Flusher.
func (*responseWriter) Flush() {}

// Write writes in pieces, so that the watchdog sees the progress of a large message.
func (w *responseWriter) Write(p []byte) (written int, err error) {
	for piece := range slices.Chunk(p, streamWindow) {
		n, err := w.ResponseWriter.Write(piece)
		if written += n; err != nil {
			return written, err
		}
		w.watchdog.Progress(n)
	}
	return written, nil
}

// write sends a response message. It fails if the client stalls while others wait for the memory of lease.
func (c *call) write(lease *membudget.Lease, response wireMessage) error {
	if lease.Size() > 0 {
		c.out.watchdog = lease.Watch(func(error) { _ = c.control.SetWriteDeadline(time.Unix(1, 0)) })
		defer c.out.watchdog.Stop()
	}
	return c.stream.Send(response)
}
