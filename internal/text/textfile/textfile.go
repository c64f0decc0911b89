// Package textfile reads small text files as editors and shells on any platform save them.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/text/charset"
)

// maxSize bounds the memory that a mistaken path, such as a device or a log segment, can take.
const maxSize = 16 << 20

// Read returns the content of a file of at most 16 MiB, converted by Decode.
// Every error is a *fs.PathError.
func Read(path string) ([]byte, error) {
	data, err := ReadBytes(path)
	if err != nil {
		return nil, err
	}
	if data, err = Decode(data); err != nil {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return data, nil
}

// ReadBytes is Read without the conversion.
func ReadBytes(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, maxSize+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxSize {
		return nil, &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("the file is larger than %d MiB", maxSize>>20)}
	}
	return data, nil
}

// Decode converts UTF-16 with a byte order mark to UTF-8, converts CRLF and CR to LF, and removes byte order
// marks from the start of every line, where concatenating files leaves them. Other bytes are kept, even if they are
// not valid UTF-8. Damaged UTF-16 and text that contains NUL are errors. Decode does not modify data.
func Decode(data []byte) ([]byte, error) {
	data, err := charset.DecodeExactly(data)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(data, 0) >= 0 {
		return nil, errors.New("the file contains NUL bytes, so it is binary, UTF-16 without a byte order mark or a mix of encodings; save it as UTF-8 text")
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	text := make([]byte, 0, len(data))
	for line := range bytes.Lines(data) {
		text = append(text, bytes.TrimLeft(line, charset.Mark)...)
	}
	return text, nil
}

// IsBinary reports whether data is neither valid UTF-8 nor starts with a UTF-16 byte order mark.
func IsBinary(data []byte) bool {
	return !utf8.Valid(data) && !charset.IsUTF16(data)
}
