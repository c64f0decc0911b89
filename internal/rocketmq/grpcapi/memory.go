package grpcapi

import (
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc"
	grpccodes "google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/sched/membudget"
)

const (
	// maxRequest is the size of a request in bytes, apart from the bodies of messages.
	maxRequest = 128 << 10
	// requestCopies is how often a request is in memory: as received, decoded, and as a remoting frame.
	requestCopies = 3
	// maxUnread bounds what the calls that wait for memory have buffered together, in bytes.
	maxUnread = 128 * streamWindow
	// readStep is the part of a large request after which a watchdog learns of progress.
	readStep = 256 << 10
)

func (s *Server) maxSend() int { return s.o.MaxMessage + maxRequest }

// A messageReader is package grpc's transport stream. It is the only way to learn the size of a message before
// that is in memory, but not part of the package's stable API.
type messageReader interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// read receives the next request message, after it has leased memory for it. It returns io.EOF if there is none.
func (c *call) read(request wireMessage) error {
	c.memory.Release()
	source, ok := grpc.ServerTransportStreamFromContext(c.ctx).(messageReader)
	if !ok { // a program that embeds Sluice has another version of the package
		return c.stream.RecvMsg(request)
	}
	var header [5]byte // a flag for compression, and the size
	if err := source.ReadMessageHeader(header[:]); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(header[1:]))
	switch _, send := request.(*rmqv2.SendMessageRequest); {
	case header[0] != 0:
		return status.Error(grpccodes.Unimplemented, "gRPC compression is not supported")
	case send && size > int64(c.maxSend()):
		return failf(rmqv2.Code_MESSAGE_BODY_TOO_LARGE, "the request has %d bytes, and the limit for messages is %d", size, c.o.MaxMessage)
	case !send && size > maxRequest:
		return failf(rmqv2.Code_PAYLOAD_TOO_LARGE, "the request has %d bytes, and the limit is %d", size, maxRequest)
	}
	if err := c.leaseRequest(int(size)); err != nil {
		return err
	}
	data, err := c.readMessage(source, int(size))
	defer data.Free()
	if err == nil {
		err = codec{}.Unmarshal(data, request)
	}
	if err != nil {
		return status.Errorf(grpccodes.InvalidArgument, "cannot read the request: %v", err)
	}
	return nil
}

// leaseRequest waits for the memory of a request.
func (c *call) leaseRequest(size int) error {
	if size*requestCopies <= membudget.Allowance || c.memory.TryGrow(size*requestCopies) {
		return nil
	}
	buffered := int64(min(size, streamWindow))
	defer c.unread.Add(-buffered)
	if c.unread.Add(buffered) > maxUnread {
		return failf(rmqv2.Code_TOO_MANY_REQUESTS, "too many large requests wait for memory; send fewer at once, or raise the server's GOMEMLIMIT")
	}
	return c.memory.Acquire(c.ctx, size*requestCopies)
}

// readMessage reads size bytes. The caller must free them, also after an error.
func (c *call) readMessage(source messageReader, size int) (data mem.BufferSlice, err error) {
	if c.memory.Size() == 0 {
		return source.Read(size)
	}
	watchdog := c.memory.Watch(c.evict)
	defer watchdog.Stop()
	for size > 0 {
		part, err := source.Read(min(size, readStep))
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return data, err
		}
		data, size = append(data, part...), size-part.Len()
		watchdog.Progress(part.Len())
	}
	return data, nil
}

// evict closes the connection of a client that stalls while others wait for its memory.
func (c *call) evict(reason error) {
	c.o.Logger.Warn("connection closed", "remote", c.conn.remote, "reason", reason)
	_ = c.conn.socket.Close()
}
