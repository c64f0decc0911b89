package web

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// This file implements commit=auto. A feed commits only the events that the reader's host has acknowledged by TCP, which
// is all that it can know of its reader. What waits in this host's buffers, or is lost with the link, comes again.

const (
	// commitPause is the time between two looks at a socket that has unacknowledged events.
	commitPause = 100 * time.Millisecond
	// autoCommitBuffer is the socket's send buffer, in bytes. A feed commits nothing while a write waits, and so the
	// buffer bounds what a slow reader gets twice.
	autoCommitBuffer = 256 << 10
)

// A sentBatch is one that the reader's host has yet to acknowledge.
type sentBatch struct {
	position string // after it
	written  int64  // see output.written
}

func (f *feed) limitSendBuffer() {
	if socket, ok := f.conn.(interface{ SetWriteBuffer(int) error }); ok {
		_ = socket.SetWriteBuffer(autoCommitBuffer) // a larger one only repeats more
	}
}

// arrived returns how many of the flushed bytes the reader's host has acknowledged. Chunks and TLS add bytes to those
// in the socket, so it errs towards too few.
func (f *feed) arrived() int64 {
	unsent := rawsocket.Unsent(f.conn)
	if errors.Is(f.conn.SetReadDeadline(time.Time{}), net.ErrClosed) { // a stop has closed the socket, which then tells nothing
		return 0
	}
	return f.written - unsent
}

// commitBatch commits the batch that has just been flushed, now or in a later commitAcknowledged.
func (f *feed) commitBatch(ctx context.Context) error {
	if len(f.unacknowledged) == 0 {
		if f.arrived() == f.written {
			return f.reader.Commit(ctx)
		}
		f.alarm.Reset(commitPause)
	}
	f.unacknowledged = append(f.unacknowledged, sentBatch{f.reader.Position(), f.written})
	return nil
}

// commitAcknowledged commits the batches that have arrived. A commit that is lost can only repeat messages, so it
// fails only if the stream must end.
func (f *feed) commitAcknowledged(ctx context.Context) error {
	position := ""
	for arrived := f.arrived(); len(f.unacknowledged) > 0 && f.unacknowledged[0].written <= arrived; {
		position, f.unacknowledged = f.unacknowledged[0].position, f.unacknowledged[1:]
	}
	if position == "" {
		return nil
	}
	_, err := f.topics.Commit(ctx, f.client, f.topic, f.group, position)
	if session.IsDenial(err) || errcode.Is(err, protocol.PullOffsetMoved) {
		return err
	}
	return nil
}
