package mqttstate

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"
)

const (
	magic      = "sluice mqtt sessions 1\n"
	headerSize = 36
	checksumAt = headerSize - 4
	bufferSize = 64 << 10
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errDamaged = errors.New("damaged")
)

// A salt is a random number that starts every frame of one file. Clients cannot know it, so no payload
// can look like a frame.
type salt [8]byte

// A header precedes the changes of one commit.
type header struct {
	salt     salt
	size     int64         // of the body
	elapsed  time.Duration // since the writer's epoch, by the monotonic clock
	wall     time.Time
	checksum uint32 // of the fields above and the body
}

// writeFrame writes body as a frame with the current time.
func writeFrame(w io.Writer, s salt, body *encoder) error {
	now := time.Now()
	head := append(make([]byte, 0, headerSize), s[:]...)
	for _, field := range [...]int64{int64(body.size()), int64(now.Sub(body.epoch)), now.UnixMilli()} {
		head = binary.BigEndian.AppendUint64(head, uint64(field))
	}
	checksum := crc32.Checksum(head, castagnoli)
	for part := range body.parts() {
		checksum = crc32.Update(checksum, castagnoli, part)
	}
	if _, err := w.Write(binary.BigEndian.AppendUint32(head, checksum)); err != nil {
		return err
	}
	for part := range body.parts() {
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

func readHeader(in io.Reader) (h header, raw [headerSize]byte, err error) {
	_, err = io.ReadFull(in, raw[:])
	field := func(i int) int64 { return int64(binary.BigEndian.Uint64(raw[8*i:])) }
	return header{
		salt: salt(raw[:]), size: field(1), elapsed: time.Duration(field(2)), wall: time.UnixMilli(field(3)),
		checksum: binary.BigEndian.Uint32(raw[checksumAt:]),
	}, raw, err
}

// verifyFrame reads the next frame, given the bytes left in the file, and reports whether it is intact.
func verifyFrame(in *bufio.Reader, left int64) (h header, intact bool, err error) {
	if left < headerSize {
		return h, false, nil
	}
	h, raw, err := readHeader(in)
	if err != nil || h.size < 0 || h.size > left-headerSize {
		return h, false, err
	}
	checksum := crc32.Checksum(raw[:checksumAt], castagnoli)
	for rest := h.size; rest > 0; {
		part, err := in.Peek(int(min(rest, bufferSize)))
		if err != nil {
			return h, false, err
		}
		checksum = crc32.Update(checksum, castagnoli, part)
		rest -= int64(len(part))
		_, _ = in.Discard(len(part)) // cannot fail after Peek
	}
	return h, checksum == h.checksum, nil
}

// An extent is the intact part of a file.
type extent struct {
	frames int
	size   int64
	last   header
}

// verifyFile returns the intact part of a file. Each frame is synced before the next is written, and the first
// before the file gets its name. So a bad frame is a torn end if it is not the first and no other follows it.
// Otherwise the error wraps errDamaged.
func verifyFile(file io.ReaderAt, size int64) (e extent, err error) {
	in := readerFrom(file, 0, size)
	if start, err := in.Peek(len(magic)); err != nil && !errors.Is(err, io.EOF) {
		return e, err
	} else if string(start) != magic {
		return e, fmt.Errorf("%w: unknown format", errDamaged)
	}
	_, _ = in.Discard(len(magic)) // cannot fail after Peek
	for e.size = int64(len(magic)); ; e.frames++ {
		h, intact, err := verifyFrame(in, size-e.size)
		if err != nil {
			return e, err
		}
		if intact && (e.frames == 0 || h.salt == e.last.salt) {
			e.last, e.size = h, e.size+headerSize+h.size
			continue
		}
		followed, err := containsSalt(readerFrom(file, min(e.size+1, size), size), e.last.salt)
		if err == nil && (e.frames == 0 || followed) {
			err = fmt.Errorf("%w: bad frame at offset %d", errDamaged, e.size)
		}
		return e, err
	}
}

func containsSalt(in *bufio.Reader, s salt) (bool, error) {
	for {
		window, err := in.Peek(bufferSize)
		switch {
		case bytes.Contains(window, s[:]):
			return true, nil
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, err
		}
		_, _ = in.Discard(len(window) - len(s)) // cannot fail after Peek
	}
}

// readState replays a file. It reads it twice, so that it needs no memory for a frame and applies no torn one.
func readState(file io.ReaderAt, size int64, now time.Time) (*state, extent, error) {
	e, err := verifyFile(file, size)
	if err != nil {
		return nil, e, err
	}
	d := decoder{in: readerFrom(file, int64(len(magic)), size), state: newState(), sessionEpoch: now.Add(-e.last.elapsed)}
	d.messageEpoch = d.sessionEpoch.Add(-max(now.Sub(e.last.wall), 0))
	for range e.frames {
		h, _, err := readHeader(d.in)
		if err == nil {
			err = d.applyBody(h.size)
		}
		if err != nil {
			return nil, e, err
		}
	}
	return d.state, e, nil
}

func readerFrom(file io.ReaderAt, from, to int64) *bufio.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(file, from, to-from), bufferSize)
}
