package httpapi

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// This file reads bodies that may be too large to decode as a whole.

// MaxRequest is the size of the largest body that the relay reads. Elasticsearch accepts 100 MiB.
const MaxRequest = 128 << 20

// maxZstdWindow is the limit of RFC 9659.
const maxZstdWindow = 8 << 20

// open returns the body in its Content-Encoding.
func (r *Request) open() io.Reader {
	if r.Open != nil {
		return r.Open()
	}
	return bytes.NewReader(r.Body)
}

// openPlain returns the body without its encoding. The reader has no goroutines, and needs no Close.
func (r *Request) openPlain() (io.Reader, error) {
	switch r.encoding() {
	case "", "identity":
		return r.open(), nil
	case "gzip", "x-gzip":
		return gzip.NewReader(r.open())
	case "deflate":
		return zlib.NewReader(r.open())
	case "zstd":
		return zstd.NewReader(r.open(), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
	}
	return nil, fmt.Errorf("cannot decode %.64q as a stream", r.encoding())
}

// streamMemory returns the bytes that reading from openPlain takes.
func (r *Request) streamMemory() int {
	const buffers = 96 << 10
	if r.encoding() == "zstd" {
		return maxZstdWindow + 2<<20
	}
	return buffers
}
