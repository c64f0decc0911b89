package http

import (
	"errors"
	"io"
)

var errLongResponse = errors.New("the response is too long")

// A responseBody is a bounded reader that repeats its first error, so that no part of a body passes for the whole.
type responseBody struct {
	in   io.Reader
	left int // bytes
	err  error
}

func (b *responseBody) Read(p []byte) (n int, err error) {
	if b.err == nil && b.left == 0 {
		b.err = errLongResponse
	}
	if b.err == nil {
		n, b.err = b.in.Read(p[:min(len(p), b.left)])
		b.left -= n
	}
	return n, b.err
}

func (b *responseBody) broken() bool { return b.err != nil && !errors.Is(b.err, io.EOF) }
