package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/sluicemq/sluice/internal/text/charset"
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
			text, err := charset.NewReader(in)
			if err != nil {
				return nil, fmt.Errorf("cannot read stdin: %w", err)
			}
			scanner = bufio.NewScanner(text)
			splitter := charset.LineSplitter{Lookahead: maxLine + len("\r\n")}
			scanner.Buffer(make([]byte, 0, 64<<10), splitter.Lookahead)
			scanner.Split(splitter.Split)
		}
		if scanner.Scan() && scanner.Err() == nil { // after a read error the last line is incomplete
			return scanner.Bytes(), nil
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
