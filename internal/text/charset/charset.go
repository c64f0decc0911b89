// Package charset converts bytes to UTF-8. A byte order mark decides how, or else a declared charset. Nothing is guessed:
// bytes with neither stay as they are, and so does UTF-8, even if it is invalid.
//
// Callers remove UTF-8 marks themselves, because concatenated files have them at the start of any line.
package charset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark in UTF-8.
const Mark = "\ufeff"

const (
	markUTF16LE = "\xff\xfe"
	markUTF16BE = "\xfe\xff"
	markUTF32LE = "\xff\xfe\x00\x00"
	markUTF32BE = "\x00\x00\xfe\xff"
)

var (
	errUTF32   = errors.New("the text is UTF-32; save it as UTF-8")
	errDamaged = errors.New("the text starts as UTF-16 but is truncated or mixes encodings; save it as UTF-8")
)

func startsWith(data []byte, marks ...string) bool {
	return slices.ContainsFunc(marks, func(mark string) bool { return bytes.HasPrefix(data, []byte(mark)) })
}

// IsUTF16 reports whether data starts with a UTF-16 byte order mark.
func IsUTF16(data []byte) bool { return startsWith(data, markUTF16LE, markUTF16BE) }

// A Decoder converts one charset to UTF-8. A malformed character becomes U+FFFD. It is not safe for concurrent use.
type Decoder struct{ transformer transform.Transformer }

// NewDecoder returns the decoder for text that begins with start, or nil if the text stays as it is.
// declared is empty, or a label of the WHATWG Encoding Standard in lower case.
func NewDecoder(declared string, start []byte) (*Decoder, error) {
	switch {
	case startsWith(start, markUTF32LE, markUTF32BE): // the first would pass for UTF-16
		return nil, errUTF32
	case IsUTF16(start):
		return &Decoder{unicode.BOMOverride(transform.Nop)}, nil
	case startsWith(start, Mark), declared == "", declared == "us-ascii", declared == "ascii":
		return nil, nil
	}
	named, err := htmlindex.Get(declared)
	switch {
	case err != nil, named == encoding.Replacement: // the latter turns all text into one U+FFFD
		return nil, fmt.Errorf("the charset %.64q is not supported; use utf-8", declared)
	case named == unicode.UTF8:
		return nil, nil
	}
	return &Decoder{named.NewDecoder()}, nil
}

// Append appends a whole text to dst.
func (d *Decoder) Append(dst, text []byte) []byte {
	dst, _, _ = transform.Append(d.transformer, dst, text) // decoders substitute instead of failing
	return dst
}

// Into writes a whole text to dst, and returns its size. It returns io.ErrShortBuffer if dst is too small.
func (d *Decoder) Into(dst, text []byte) (int, error) {
	d.transformer.Reset()
	n, _, err := d.transformer.Transform(dst, text, true)
	if errors.Is(err, transform.ErrShortDst) {
		return 0, io.ErrShortBuffer
	}
	return n, err
}

// NewReader returns a reader that converts r if it starts with a UTF-16 mark. It waits for the first two bytes.
func NewReader(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	start, _ := buffered.Peek(len(markUTF16LE)) // an error recurs in Read
	if IsUTF16(start) {
		start, _ = buffered.Peek(len(markUTF32LE))
	}
	decoder, err := NewDecoder("", start)
	if decoder == nil {
		return buffered, err
	}
	return transform.NewReader(buffered, decoder.transformer), nil
}

// DecodeExactly converts data if it starts with a UTF-16 mark, and otherwise returns data itself. It fails where
// a Decoder substitutes U+FFFD, which would silently change a secret.
func DecodeExactly(data []byte) ([]byte, error) {
	decoder, err := NewDecoder("", data)
	if decoder == nil {
		return data, err
	}
	text := decoder.Append(nil, data)

	// A U+FFFD that was in data encodes to the same bytes again, and a substitute does not.
	order := unicode.BigEndian
	if startsWith(data, markUTF16LE) {
		order = unicode.LittleEndian
	}
	again, err := unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().Bytes(text)
	if err != nil || !bytes.Equal(again, data[len(markUTF16LE):]) {
		return nil, errDamaged
	}
	return text, nil
}
