package classic

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

const (
	reportBytes = 8
	headerBytes = 12

	// heartbeatInterval is the longest pause between two writes. Apache disconnects after 20 s of silence.
	heartbeatInterval = time.Second
	// peerTimeout bounds each read and write. Apache sends something every 5 s.
	peerTimeout = 30 * time.Second
)

// A timedConn fails a read or write that makes no progress within peerTimeout.
type timedConn struct{ net.Conn }

func (c timedConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(peerTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c timedConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(peerTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func writeReport(w io.Writer, offset int64) error {
	if _, err := w.Write(binary.BigEndian.AppendUint64(nil, uint64(offset))); err != nil {
		return fmt.Errorf("cannot report offset %d to the master: %w", offset, err)
	}
	return nil
}

func readReport(r io.Reader) (int64, error) {
	var b [reportBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, fmt.Errorf("cannot read the slave's offset: %w", err)
	}
	return int64(binary.BigEndian.Uint64(b[:])), nil
}

func appendFrame(dst []byte, offset int64, data []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(offset))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(data)))
	return append(dst, data...)
}

// A logReader reads the bytes of the log from a master's frames, and checks that they have no gap.
type logReader struct {
	frames *bufio.Reader
	offset int64 // of the next byte
	left   int   // bytes of the current frame
}

func newLogReader(frames io.Reader, offset int64) *logReader {
	return &logReader{frames: bufio.NewReaderSize(frames, 64<<10), offset: offset}
}

func (r *logReader) Read(p []byte) (int, error) {
	for r.left == 0 {
		var header [headerBytes]byte
		if _, err := io.ReadFull(r.frames, header[:]); err != nil {
			return 0, r.failed(err)
		}
		offset, size := int64(binary.BigEndian.Uint64(header[:])), int32(binary.BigEndian.Uint32(header[8:]))
		if offset != r.offset || size < 0 {
			return 0, fmt.Errorf("the master sent a frame of %d bytes for offset %d, want offset %d", size, offset, r.offset)
		}
		r.left = int(size)
	}
	n, err := r.frames.Read(p[:min(len(p), r.left)])
	r.offset, r.left = r.offset+int64(n), r.left-n
	if err != nil {
		return n, r.failed(err)
	}
	return n, nil
}

func (r *logReader) failed(err error) error {
	return fmt.Errorf("cannot read the master's log at %d: %w", r.offset, err)
}

// skipTo discards the bytes before a log offset.
func (r *logReader) skipTo(offset int64) error {
	_, err := io.CopyN(io.Discard, r, max(offset-r.offset, 0))
	return err
}
