package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// maxLine limits one line of stdin to the default maximum body of a broker.
const maxLine = 4 << 20

// A bodySource returns the next message body, or io.EOF. A body is valid until the next call.
type bodySource func() ([]byte, error)

// one returns a source of a single body.
func one(text string) bodySource {
	given := false
	return func() ([]byte, error) {
		if given {
			return nil, io.EOF
		}
		given = true
		return []byte(text), nil
	}
}

// lines returns a source of the non-empty lines of in, without line ends and byte order marks.
func lines(in io.Reader) bodySource {
	var scanner *bufio.Scanner
	return func() ([]byte, error) {
		if scanner == nil {
			scanner = bufio.NewScanner(asUTF8(bufio.NewReader(in)))
			scanner.Buffer(make([]byte, 0, 64<<10), maxLine+len("\r\n"))
		}
		for scanner.Scan() && scanner.Err() == nil { // after a read error the last line is incomplete
			if line := bytes.TrimPrefix(scanner.Bytes(), []byte("\ufeff")); len(line) > 0 {
				return line, nil
			}
		}
		if errors.Is(scanner.Err(), bufio.ErrTooLong) {
			return nil, fmt.Errorf("cannot read stdin: the next line is longer than %d bytes", maxLine)
		}
		if err := scanner.Err(); err != nil {
			return nil, fmt.Errorf("cannot read stdin: %w", err)
		}
		return nil, io.EOF
	}
}

// until returns a source that fails when ctx ends, even while it waits for input. It must not be called after an error.
func (next bodySource) until(ctx context.Context) bodySource {
	type result struct {
		body []byte
		err  error
	}
	results := make(chan result, 1)
	return func() ([]byte, error) {
		go func() {
			body, err := next()
			results <- result{body, err}
		}()
		select {
		case r := <-results:
			return r.body, r.err
		case <-ctx.Done():
			return nil, errors.New("interrupted")
		}
	}
}

// asUTF8 converts input that starts with a UTF-16 byte order mark, as PowerShell writes it. Other input is unchanged.
func asUTF8(in *bufio.Reader) io.Reader {
	switch mark, _ := in.Peek(2); string(mark) {
	case "\xff\xfe":
		return &utf16Reader{in: in, order: binary.LittleEndian}
	case "\xfe\xff":
		return &utf16Reader{in: in, order: binary.BigEndian}
	}
	return in
}

var errBadUTF16 = errors.New("the text starts as UTF-16 but is not valid UTF-16")

// A utf16Reader converts UTF-16 to UTF-8 one character at a time, so that it never waits for more input than it needs.
type utf16Reader struct {
	in      io.Reader
	order   binary.ByteOrder
	pending []byte
}

func (u *utf16Reader) Read(p []byte) (int, error) {
	if len(u.pending) == 0 {
		r, err := u.unit()
		if err != nil {
			return 0, err
		}
		if utf16.IsSurrogate(r) {
			low, err := u.unit()
			if r = utf16.DecodeRune(r, low); err != nil || r == utf8.RuneError {
				return 0, errBadUTF16
			}
		}
		u.pending = utf8.AppendRune(u.pending, r)
	}
	n := copy(p, u.pending)
	u.pending = u.pending[n:]
	return n, nil
}

func (u *utf16Reader) unit() (rune, error) {
	var b [2]byte
	_, err := io.ReadFull(u.in, b[:])
	r := rune(u.order.Uint16(b[:]))
	if errors.Is(err, io.ErrUnexpectedEOF) || err == nil && r == 0 { // NUL means UTF-32 or binary data
		err = errBadUTF16
	}
	return r, err
}
