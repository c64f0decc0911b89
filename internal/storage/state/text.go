package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"

	"github.com/sluicemq/sluice/spool/segment"
)

// A Text writes the content of a file, so that a large one need not be in memory. It is called several times
// during a save, and must write the same each time.
type Text func(io.Writer) error

// Bytes returns the Text that writes data.
func Bytes(data []byte) Text {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

// JSON returns the Text of a value.
func JSON[T any](v T) Text { return Encoded(json.Marshal(v)) }

// Encoded returns the Text of an encoder's result. The error is returned when the Text is written.
func Encoded(data []byte, err error) Text {
	if err != nil {
		return func(io.Writer) error { return err }
	}
	return Bytes(data)
}

// A snapshot is a JSON object with two added members. Other readers, including Apache's broker, ignore them:
//
//	{"crc32":"5d1f00c7","generation":"000000000000002a",…}
//
// The checksum is that of segment.EncodeState. Their length is fixed, so a full disk can take the next generation.
const (
	checksumLen      = len(`{"crc32":"00000000",`)
	generationPrefix = `"generation":"`
	generationDigits = 16

	// Overhead is how many bytes a file is longer than its Text.
	Overhead = checksumLen + len(generationPrefix) + generationDigits + len(`"`) + len("\n")
)

// seal adds the checksum and the generation to a JSON object that begins and ends with its braces.
func seal(object Text, generation int64) (Text, error) {
	return segment.StreamState(func(w io.Writer) error {
		if _, err := fmt.Fprintf(w, `%s%0*x"`, generationPrefix, generationDigits, generation); err != nil {
			return err
		}
		return object(&memberWriter{w: w})
	})
}

// A memberWriter passes on a JSON object as further members of another one: a comma replaces the opening brace,
// and the closing brace is left out. It holds back the last byte, so that it writes nothing for "{}".
type memberWriter struct {
	w    io.Writer
	seen int // bytes
	last [1]byte
}

func (m *memberWriter) Write(p []byte) (int, error) {
	rest := p
	if m.seen == 0 && len(rest) > 0 {
		m.seen, rest = 1, rest[1:]
	}
	if len(rest) == 0 {
		return len(p), nil
	}
	var err error
	if m.seen <= 2 && m.seen+len(rest) > 2 {
		_, err = io.WriteString(m.w, ",")
	}
	if err == nil && m.seen > 1 {
		_, err = m.w.Write(m.last[:])
	}
	if err == nil {
		_, err = m.w.Write(rest[:len(rest)-1])
	}
	m.seen, m.last[0] = m.seen+len(rest), rest[len(rest)-1]
	return len(p), err
}

// generationOf returns the generation of a snapshot, or 0 if another program or an earlier release wrote it.
func generationOf(data []byte) int64 {
	digits, ok := bytes.CutPrefix(data[min(checksumLen, len(data)):], []byte(generationPrefix))
	if !ok || len(digits) < generationDigits {
		return 0
	}
	generation, err := strconv.ParseUint(string(digits[:generationDigits]), 16, 62)
	if err != nil {
		return 0
	}
	return int64(generation)
}
