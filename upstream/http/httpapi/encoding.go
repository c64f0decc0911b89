package httpapi

import (
	"bytes"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"

	"github.com/sluicemq/sluice/protocol/message"
)

// decode returns a body without its Content-Encoding. It returns nil if that is unknown or damaged, or expands beyond limit.
func decode(encoding string, body []byte, limit int) []byte {
	var plain []byte
	var err error
	switch encoding {
	case "", "identity":
		return body
	case "gzip":
		plain, err = gunzip(body, limit+1)
	case "deflate":
		plain, err = message.Decompress(message.Compressed|message.CompressionZlib, body, limit)
	case "zstd":
		plain, err = message.Decompress(message.Compressed|message.CompressionZstd, body, limit)
	case "snappy":
		size, _ := snappy.DecodedLen(body) // Decode repeats an error
		if size <= limit {
			plain, err = snappy.Decode([]byte{}, body)
		}
	}
	if err != nil || len(plain) > limit {
		return nil
	}
	return plain
}

// gunzip returns up to n bytes.
func gunzip(body []byte, n int) ([]byte, error) {
	in, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(in, int64(n)))
}

// gzipLevel packs log lines within 1% of the standard library's default, in half the time. Lower levels cost link bytes.
const gzipLevel = 7

var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzipLevel) // the level is valid
	return w
}}

// Encode returns a body in the Content-Encoding gzip, deflate, zstd or snappy, and otherwise as it is.
func Encode(encoding string, plain []byte) []byte {
	body := plain
	switch encoding { // nothing fails in memory
	case "gzip":
		var packed bytes.Buffer
		w := gzipWriters.Get().(*gzip.Writer)
		defer gzipWriters.Put(w)
		w.Reset(&packed)
		_, _ = w.Write(plain)
		_ = w.Close()
		body = packed.Bytes()
	case "deflate":
		body, _ = message.Compress(message.CompressionZlib, plain)
	case "zstd":
		body, _ = message.Compress(message.CompressionZstd, plain)
	case "snappy":
		body = snappy.Encode(nil, plain)
	}
	return body
}
