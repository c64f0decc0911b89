// Package textfile reads small text files as editors and shells on any platform save them.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf16"
	"unicode/utf8"
)

// maxSize bounds the memory that a mistaken path, such as a device or a log segment, can take.
const maxSize = 16 << 20

const byteOrderMark = "\ufeff"

// Read returns the content of a file of at most 16 MiB, converted by Decode.
// Every error is a *fs.PathError.
func Read(path string) ([]byte, error) {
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
	if data, err = Decode(data); err != nil {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return data, nil
}

// Decode converts UTF-16 to UTF-8, converts CRLF and CR to LF, and removes byte order marks from the
// start of every line, where concatenating files leaves them. Other bytes are kept, even if they are
// not valid UTF-8. Text that contains NUL is an error. Decode does not modify data.
func Decode(data []byte) ([]byte, error) {
	if order := utf16Order(data); order != nil {
		var err error
		if data, err = decodeUTF16(data, order); err != nil {
			return nil, err
		}
	}
	if bytes.IndexByte(data, 0) >= 0 {
		return nil, errors.New("the file contains NUL bytes, so it is binary, UTF-32 or a mix of encodings; save it as UTF-8 text")
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	text := make([]byte, 0, len(data))
	for line := range bytes.Lines(data) {
		text = append(text, bytes.TrimLeft(line, byteOrderMark)...)
	}
	return text, nil
}

// IsBinary reports whether data is neither valid UTF-8 nor starts with a UTF-16 byte order mark.
func IsBinary(data []byte) bool {
	return !utf8.Valid(data) && !bytes.HasPrefix(data, []byte{0xff, 0xfe}) && !bytes.HasPrefix(data, []byte{0xfe, 0xff})
}

// utf16Order returns the byte order of UTF-16 text, or nil for other data. Without a byte order mark,
// the first character must be in Latin-1, so that one of its bytes is zero.
func utf16Order(data []byte) binary.ByteOrder {
	switch {
	case len(data) < 2:
		return nil
	case data[0] == 0xff && data[1] == 0xfe, data[0] != 0 && data[1] == 0:
		return binary.LittleEndian
	case data[0] == 0xfe && data[1] == 0xff, data[0] == 0 && data[1] != 0:
		return binary.BigEndian
	}
	return nil
}

// decodeUTF16 rejects damaged text. A replacement character would silently change a password.
func decodeUTF16(data []byte, order binary.ByteOrder) ([]byte, error) {
	damaged := errors.New("the file starts as UTF-16 but is truncated or mixes encodings; save it as UTF-8 text")
	if len(data)%2 != 0 {
		return nil, damaged
	}
	text := make([]byte, 0, len(data)/2)
	for ; len(data) > 0; data = data[2:] {
		r := rune(order.Uint16(data))
		if utf16.IsSurrogate(r) {
			if data = data[2:]; len(data) == 0 {
				return nil, damaged
			}
			if r = utf16.DecodeRune(r, rune(order.Uint16(data))); r == utf8.RuneError {
				return nil, damaged
			}
		}
		text = utf8.AppendRune(text, r)
	}
	return text, nil
}
