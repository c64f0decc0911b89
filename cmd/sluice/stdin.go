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

// maxBatchLines limits the lines that share a request, and therefore a queue.
const maxBatchLines = 128

// A bodySource returns the next message bodies, or io.EOF. It waits only for the first. They are valid until the next call.
type bodySource func() ([][]byte, error)

// one returns a source of a single body.
func one(text string) bodySource {
	given := false
	return func() ([][]byte, error) {
		if given {
			return nil, io.EOF
		}
		given = true
		return [][]byte{[]byte(text)}, nil
	}
}

// lines returns a source of the non-empty lines of in, without line ends and byte order marks.
func lines(in io.Reader) bodySource {
	var scanner *bufio.Scanner
	var batch [][]byte
	splitter := charset.LineSplitter{Lookahead: maxLine + len("\r\n")}
	splitBatch := func(data []byte, atEOF bool) (advance int, last []byte, err error) {
		batch = batch[:0]
		for len(batch) < maxBatchLines {
			n, line, err := splitter.Split(data[advance:], atEOF)
			advance += n
			if line == nil {
				return advance, last, err
			}
			batch = append(batch, line)
			last = line
		}
		return advance, last, nil
	}
	return func() ([][]byte, error) {
		if scanner == nil {
			text, err := charset.NewReader(in)
			if err != nil {
				return nil, fmt.Errorf("cannot read stdin: %w", err)
			}
			scanner = bufio.NewScanner(text)
			scanner.Buffer(make([]byte, 0, 64<<10), splitter.Lookahead)
			scanner.Split(splitBatch)
		}
		if scanner.Scan() && scanner.Err() == nil { // after a read error the last line is incomplete
			return batch, nil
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
		bodies [][]byte
		err    error
	}
	results := make(chan result, 1)
	return func() ([][]byte, error) {
		go func() {
			bodies, err := next()
			results <- result{bodies, err}
		}()
		select {
		case r := <-results:
			return r.bodies, r.err
		case <-ctx.Done():
			return nil, errors.New("interrupted")
		}
	}
}
