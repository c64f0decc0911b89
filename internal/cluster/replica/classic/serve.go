package classic

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"

	"github.com/sluicemq/sluice/spool"
)

const (
	// frameBytes bounds the frames for a slave, whose buffer holds 4 MiB.
	frameBytes = 256 << 10
	// maxBoundaries bounds the memory for a slave that reads but does not acknowledge.
	maxBoundaries = 4096
)

// ServeSlave serves one Apache slave from a Leader spool until ctx ends or the connection fails, and
// closes conn. It sends only locally flushed bytes, and zeros as the padding of segments. An empty slave
// gets the whole log.
//
// ack is called with increasing record boundaries that the slave has received, beginning with the one
// at which it resumes. Apache reports them before it flushes. An offset beyond what was sent, or a
// first offset outside the log, ends the connection and never reaches ack.
//
// Apache's slave gets only the log on this connection, and polls the topics, groups and offsets over the client port.
// It learns of no deleted topic. It also does not strip record CRCs, so its consumers see message.PropertyCRC32.
func ServeSlave(ctx context.Context, conn net.Conn, sp *spool.Spool, log *slog.Logger, ack func(offset int64)) error {
	return runConnected(ctx, conn, func(ctx context.Context) error {
		s := &sender{conn: timedConn{conn}, spool: sp}
		first, err := readReport(s.conn)
		if err != nil {
			return err
		}
		boundary, err := s.resume(ctx, first)
		if err != nil {
			return err
		}
		log.Info("Apache slave connected", "address", conn.RemoteAddr().String(), "offset", s.offset)
		ack(boundary)
		return runConnected(ctx, conn,
			func(ctx context.Context) error { return s.send(ctx, boundary) },
			func(context.Context) error { return s.receiveReports(ack) })
	})
}

// runConnected runs tasks until one returns or ctx ends. It then closes conn, waits for the other
// tasks, and returns the first cause.
func runConnected(ctx context.Context, conn net.Conn, tasks ...func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() { cancel(task(ctx)) })
	}
	<-ctx.Done()
	_ = conn.Close() // the cause is already known
	running.Wait()
	return context.Cause(ctx)
}

// A sender streams the log to one slave.
type sender struct {
	conn    net.Conn
	spool   *spool.Spool
	flushed int64 // the log is known to be flushed up to here
	frame   []byte

	mu         sync.Mutex
	offset     int64   // of the next byte to send; only the sending goroutine changes it
	boundaries []int64 // record boundaries that were sent and not acknowledged, increasing
}

// resume checks a slave's first offset, and returns the last record boundary at or before it.
func (s *sender) resume(ctx context.Context, first int64) (boundary int64, err error) {
	if s.flushed, err = s.spool.FlushLocal(ctx); err != nil {
		return 0, fmt.Errorf("cannot flush the log: %w", err)
	}
	start, _, _ := s.spool.Extent()
	if first == 0 {
		first = start
	}
	if first < start || first > s.flushed {
		return 0, fmt.Errorf("the slave's log ends at %d, outside the master's log from %d to %d; empty the slave's store", first, start, s.flushed)
	}
	s.offset = first
	if _, _, err := s.spool.ReadRaw(nil, first, 1); !errors.Is(err, spool.ErrNoBoundary) {
		return first, err
	}
	// The slave stopped inside a record or the padding.
	boundary = max(start, first-first%s.spool.SegmentBytes())
	err = eachRecord(ctx, s.spool, boundary, first, func(offset int64, _ []byte) { boundary = offset })
	return boundary, err
}

// send sends the log from a record boundary on, without the bytes that the slave has.
func (s *sender) send(ctx context.Context, at int64) error {
	var data []byte
	for {
		if err := s.awaitRecords(ctx, at); err != nil {
			return err
		}
		if cap(data) > 2*frameBytes {
			data = nil
		}
		var next int64
		var err error
		if data, next, err = s.spool.ReadRaw(data[:0], at, frameBytes); err != nil {
			return err
		}
		if next > s.flushed {
			// Apache's slave cannot truncate, so it must never get bytes that a power cut can take back.
			if s.flushed, err = s.spool.FlushLocal(ctx); err != nil {
				return fmt.Errorf("cannot flush the log: %w", err)
			}
		}
		if err := s.sendRange(at, data, next); err != nil {
			return err
		}
		at = next
	}
}

// awaitRecords sends heartbeats until the log ends after an offset.
func (s *sender) awaitRecords(ctx context.Context, offset int64) error {
	for s.spool.End() <= offset {
		wait, cancel := context.WithTimeout(ctx, heartbeatInterval)
		err := s.spool.WaitAppended(wait, offset)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			err = s.sendFrame(nil, false)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// zeros is sent as padding, where a reused segment holds old messages.
var zeros [frameBytes]byte

// sendRange sends the log between two record boundaries: data, and then padding up to end.
func (s *sender) sendRange(start int64, data []byte, end int64) error {
	for s.offset < end {
		part := zeros[:min(end-s.offset, frameBytes)]
		if done := s.offset - start; done < int64(len(data)) {
			part = data[done:min(done+frameBytes, int64(len(data)))]
		}
		if err := s.sendFrame(part, s.offset+int64(len(part)) == end); err != nil {
			return err
		}
	}
	return nil
}

func (s *sender) sendFrame(data []byte, endsAtBoundary bool) error {
	s.frame = appendFrame(s.frame[:0], s.offset, data)
	// The slave's report may arrive before Write returns.
	s.mu.Lock()
	s.offset += int64(len(data))
	if endsAtBoundary {
		s.boundaries = append(s.boundaries[:min(len(s.boundaries), maxBoundaries-1)], s.offset)
	}
	s.mu.Unlock()
	if _, err := s.conn.Write(s.frame); err != nil {
		return fmt.Errorf("cannot send the log to the slave: %w", err)
	}
	return nil
}

func (s *sender) receiveReports(ack func(offset int64)) error {
	for {
		report, err := readReport(s.conn)
		if err != nil {
			return err
		}
		boundary, err := s.acknowledge(report)
		if err != nil {
			return err
		}
		if boundary > 0 {
			ack(boundary)
		}
	}
}

// acknowledge returns the last record boundary that a report acknowledges for the first time, or 0.
func (s *sender) acknowledge(report int64) (boundary int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if report < 0 || report > s.offset {
		return 0, fmt.Errorf("the slave reported offset %d, but the log was sent only up to %d", report, s.offset)
	}
	for len(s.boundaries) > 0 && s.boundaries[0] <= report {
		boundary, s.boundaries = s.boundaries[0], s.boundaries[1:]
	}
	return boundary, nil
}
