//go:build interop

package bench

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/sluicemq/sluice/test/harness"
)

const (
	grpcPrefixBytes = 5       // of each message: no compression, and the length
	receiveWindow   = 1 << 30 // of the connection and of each stream
)

// A grpcConn is a plain HTTP/2 connection that one goroutine drives. It costs a fraction of a gRPC library's CPU time: it
// writes all waiting requests at once, and does not decode response headers. A request must fit into one frame.
type grpcConn struct {
	conn     net.Conn
	in       *bufio.Reader
	out      *bufio.Writer
	framer   *http2.Framer
	clientID string

	encoder      *hpack.Encoder
	encoded      bytes.Buffer
	headerBlocks map[string][]byte // by method; valid until the encoder's table changes
	waiting      []*grpcCall       // for a stream or for the send window
	streams      map[uint32]*grpcCall
	nextStream   uint32
	maxStreams   int
	sendWindow   int
	unreturned   uint32 // bytes that have been read from the receive window
}

// A grpcCall is a request and the handler of its response messages.
type grpcCall struct {
	method   string
	request  []byte
	duplex   bool // the request stream stays open, and done runs after the first response
	response []byte
	done     func(messages [][]byte) error
}

type protoMessage interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

func dialGRPC(address, clientID string) (*grpcConn, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	c := &grpcConn{
		conn: conn, in: bufio.NewReaderSize(conn, 1<<18), out: bufio.NewWriterSize(conn, 1<<18), clientID: clientID,
		headerBlocks: map[string][]byte{}, streams: map[uint32]*grpcCall{}, nextStream: 1, maxStreams: 1 << 20, sendWindow: 65535,
	}
	c.framer, c.encoder = http2.NewFramer(c.out, c.in), hpack.NewEncoder(&c.encoded)
	c.framer.SetReuseFrames()
	_, err = c.out.WriteString(http2.ClientPreface)
	return c, errors.Join(err, c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: receiveWindow}),
		c.framer.WriteWindowUpdate(0, receiveWindow))
}

// call queues a request, which run sends.
func (c *grpcConn) call(method string, request protoMessage, done func(messages [][]byte) error) error {
	size := request.SizeVT()
	framed := make([]byte, grpcPrefixBytes+size)
	binary.BigEndian.PutUint32(framed[1:], uint32(size))
	_, err := request.MarshalToSizedBufferVT(framed[grpcPrefixBytes:])
	c.waiting = append(c.waiting, &grpcCall{method: method, request: framed, duplex: method == "Telemetry", done: done})
	return err
}

// run sends requests and handles responses until finished returns true.
func (c *grpcConn) run(finished func() bool) error {
	for !finished() {
		if c.in.Buffered() == 0 {
			if err := errors.Join(c.conn.SetDeadline(time.Now().Add(harness.Patience)), c.writeWaiting(), c.out.Flush()); err != nil {
				return err
			}
		}
		frame, err := c.framer.ReadFrame()
		if err != nil {
			return err
		}
		if err := c.handle(frame); err != nil {
			return err
		}
	}
	return nil
}

func (c *grpcConn) writeWaiting() error {
	for len(c.waiting) > 0 && len(c.streams) < c.maxStreams && len(c.waiting[0].request) <= c.sendWindow {
		call, stream := c.waiting[0], c.nextStream
		c.waiting, c.streams[stream] = c.waiting[1:], call
		c.nextStream += 2
		c.sendWindow -= len(call.request)
		err := c.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: c.headerBlock(call.method), EndHeaders: true})
		if err := errors.Join(err, c.framer.WriteData(stream, !call.duplex, call.request)); err != nil {
			return err
		}
	}
	return nil
}

// headerBlock returns the headers that Apache's Java client sends. Those that it changes in each request are never indexed.
func (c *grpcConn) headerBlock(method string) []byte {
	block, known := c.headerBlocks[method]
	if block != nil {
		return block
	}
	c.encoded.Reset()
	for _, field := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"}, {Name: ":authority", Value: c.conn.RemoteAddr().String()},
		{Name: ":path", Value: "/apache.rocketmq.v2.MessagingService/" + method},
		{Name: "content-type", Value: "application/grpc"}, {Name: "te", Value: "trailers"},
		{Name: "x-mq-client-id", Value: c.clientID}, {Name: "x-mq-language", Value: "JAVA"}, {Name: "x-mq-protocol", Value: "v2"},
		{Name: "x-mq-client-version", Value: "5.2.2"}, {Name: "x-mq-date-time", Value: "20260101T000000Z"},
		{Name: "x-mq-request-id", Value: "6f1c2a9e-3b7d-4c58-9e0a-5d4b8c7f2e13", Sensitive: true},
		{Name: "grpc-timeout", Value: "3600000m", Sensitive: true},
	} {
		_ = c.encoder.WriteField(field) // to a buffer
	}
	if known {
		c.headerBlocks[method] = bytes.Clone(c.encoded.Bytes())
		return c.encoded.Bytes()
	}
	// The first block of a method adds its path to the table, which moves the indexes in all others.
	for other := range c.headerBlocks {
		c.headerBlocks[other] = nil
	}
	c.headerBlocks[method] = nil
	return c.encoded.Bytes()
}

func (c *grpcConn) handle(frame http2.Frame) error {
	switch f := frame.(type) {
	case *http2.DataFrame:
		if c.unreturned += f.Length; c.unreturned > receiveWindow/2 {
			if err := c.framer.WriteWindowUpdate(0, c.unreturned); err != nil {
				return err
			}
			c.unreturned = 0
		}
		if call := c.streams[f.StreamID]; call != nil {
			if call.response = append(call.response, f.Data()...); call.duplex {
				return c.finish(f.StreamID)
			}
		}
	case *http2.HeadersFrame:
		if f.StreamEnded() && c.streams[f.StreamID] != nil {
			return c.finish(f.StreamID)
		}
	case *http2.WindowUpdateFrame:
		if f.StreamID == 0 {
			c.sendWindow += int(f.Increment)
		}
	case *http2.SettingsFrame:
		if limit, ok := f.Value(http2.SettingMaxConcurrentStreams); ok {
			c.maxStreams = int(limit) - 1 // the Telemetry stream stays open
		}
		if !f.IsAck() {
			return c.framer.WriteSettingsAck()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			return c.framer.WritePing(true, f.Data)
		}
	case *http2.RSTStreamFrame:
		if call := c.streams[f.StreamID]; call != nil {
			return fmt.Errorf("the server has reset a call of %s: %v", call.method, f.ErrCode)
		}
	case *http2.GoAwayFrame:
		return fmt.Errorf("the server has closed the connection: %v %s", f.ErrCode, f.DebugData())
	}
	return nil
}

// finish splits a stream's response into messages and passes them to its handler.
func (c *grpcConn) finish(stream uint32) error {
	call := c.streams[stream]
	var messages [][]byte
	rest := call.response
	for len(rest) >= grpcPrefixBytes {
		end := grpcPrefixBytes + int(binary.BigEndian.Uint32(rest[1:]))
		if end > len(rest) {
			break
		}
		messages, rest = append(messages, rest[grpcPrefixBytes:end]), rest[end:]
	}
	if len(messages) == 0 || len(rest) > 0 {
		if call.duplex && len(rest) > 0 {
			return nil // the next frame has more
		}
		return fmt.Errorf("cannot read the response to %s: %w", call.method, io.ErrUnexpectedEOF)
	}
	delete(c.streams, stream)
	return call.done(messages)
}
