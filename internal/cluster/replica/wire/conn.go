package wire

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A Conn carries frames. One goroutine may receive while any number send.
type Conn struct {
	stream  net.Conn
	reader  *silenceReader
	decoder decoder

	sending longlock.Mutex
	buffer  []byte
}

func newConn(stream net.Conn) *Conn {
	c := &Conn{stream: stream, reader: &silenceReader{stream: stream}}
	c.decoder.r = bufio.NewReaderSize(c.reader, 16<<10)
	return c
}

// A silenceReader fails when no byte arrives for the timeout, however long a frame takes.
type silenceReader struct {
	stream  net.Conn
	timeout time.Duration
}

func (r *silenceReader) Read(p []byte) (int, error) {
	if r.timeout > 0 {
		if err := r.stream.SetReadDeadline(time.Now().Add(r.timeout)); err != nil {
			return 0, err
		}
	}
	n, err := r.stream.Read(p)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("the peer was silent for %s", r.timeout)
	case errors.Is(err, io.EOF):
		err = errors.New("the peer closed the connection")
	}
	return n, err
}

// Close ends the connection and all blocked calls.
func (c *Conn) Close() { _ = c.stream.Close() }

// Stream returns the connection beneath the frames. The peer must not have sent more than was received.
func (c *Conn) Stream() net.Conn { return c.stream }

// SetTimeout makes Receive fail after that much silence. Only the receiving goroutine may call it.
func (c *Conn) SetTimeout(d time.Duration) { c.reader.timeout = d }

// KeepAlive sends pings until ctx ends or the connection fails.
func (c *Conn) KeepAlive(ctx context.Context, interval time.Duration) {
	for wake.Sleep(ctx, interval) && c.Send(Frame{Type: Ping}) == nil {
		continue
	}
}

// A Rejection is a peer's reason for ending the connection.
type Rejection string

func (r Rejection) Error() string { return "the peer reports: " + string(r) }

const maxRejection = 2000

// Receive returns the next frame with at most limit bytes of payload, which is valid until the next
// call. It returns a Reject frame as a Rejection.
func (c *Conn) Receive(limit int64) (Frame, error) {
	for {
		f, err := c.decoder.next(limit)
		switch {
		case err != nil:
			return f, err
		case f.Type == Reject:
			return Frame{}, Rejection(strings.ToValidUTF8(string(f.Payload[:min(len(f.Payload), maxRejection)]), "?"))
		case f.Type != Ping:
			return f, nil
		}
	}
}

// Expect is Receive for a frame of one type.
func (c *Conn) Expect(t Type, limit int64) (Frame, error) {
	f, err := c.Receive(limit)
	if err == nil && f.Type != t {
		err = f.Unexpected()
	}
	return f, err
}

// Unexpected returns the error for a frame that is out of place.
func (f Frame) Unexpected() error { return fmt.Errorf("%w: unexpected type %d", ErrBadFrame, f.Type) }

// Send writes a frame.
func (c *Conn) Send(f Frame) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	var header [HeaderSize]byte
	putHeader(header[:], f)
	c.buffer = append(append(c.buffer[:0], header[:]...), f.Payload...)
	_, err := c.stream.Write(c.buffer)
	if cap(c.buffer) > bufferStep {
		c.buffer = nil
	}
	return err
}

// SendInPlace is Send without a copy. The payload is buffer[HeaderSize:], and the bytes before it are overwritten.
func (c *Conn) SendInPlace(t Type, a, b int64, buffer []byte) error {
	putHeader(buffer, Frame{Type: t, A: a, B: b, Payload: buffer[HeaderSize:]})
	c.sending.Lock()
	defer c.sending.Unlock()
	_, err := c.stream.Write(buffer)
	return err
}

// SendJSON sends v as the payload of a frame.
func SendJSON[T any](c *Conn, t Type, v T) error {
	payload, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.Send(Frame{Type: t, Payload: payload})
}

// DecodeJSON returns the payload of a frame that SendJSON sent.
func DecodeJSON[T any](f Frame) (v T, err error) {
	if err := json.Unmarshal(f.Payload, &v); err != nil {
		return v, fmt.Errorf("%w: %w", ErrBadFrame, err)
	}
	return v, nil
}

// Reject tells the peer why the connection ends, if it is still listening.
func (c *Conn) Reject(reason error) {
	_ = c.stream.SetWriteDeadline(time.Now().Add(time.Second))
	_ = c.Send(Frame{Type: Reject, Payload: []byte(reason.Error())})
}
