package message

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Errors of Compress and Decompress.
var (
	ErrBodyTooLong     = errors.New("decompressed body too long")
	ErrBadCompression  = errors.New("bad compressed body")
	errCompressionKind = errors.New("unknown compression")
)

// compressionLevel is the level that Java clients use by default.
const compressionLevel = 5

// Idle encoders. Making one takes about a megabyte, and far longer than compressing a typical body.
var zlibWriters, lz4Writers, zstdWriters sync.Pool

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// A pooledCompressor writes to its own buffer, so that it keeps no result alive while it is idle.
type pooledCompressor struct {
	compressor
	out bytes.Buffer
}

func newCompressor(kind SysFlag) (compressor, error) {
	switch kind {
	case CompressionLZ4:
		return lz4.NewWriter(nil), nil
	case CompressionZstd:
		level := zstd.WithEncoderLevel(zstd.EncoderLevelFromZstd(compressionLevel))
		return zstd.NewWriter(nil, level, zstd.WithEncoderConcurrency(1))
	}
	return zlib.NewWriterLevel(nil, compressionLevel)
}

// Compress returns body in one of the formats CompressionZlib (RFC 1950),
// CompressionLZ4 (LZ4 frame) and CompressionZstd. The sender then sets
// Compressed and the format's bits in the system flag.
func Compress(kind SysFlag, body []byte) ([]byte, error) {
	var pool *sync.Pool
	switch kind &= CompressionMask; kind {
	case 0, CompressionZlib:
		pool = &zlibWriters
	case CompressionLZ4:
		pool = &lz4Writers
	case CompressionZstd:
		pool = &zstdWriters
	default:
		return nil, fmt.Errorf("compress body: %w", errCompressionKind)
	}
	var err error
	w, ok := pool.Get().(*pooledCompressor)
	if !ok {
		w = new(pooledCompressor)
		w.compressor, err = newCompressor(kind)
	}
	if err == nil {
		w.Reset(&w.out)
		_, err = w.Write(body)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("compress body: %w", err)
	}
	packed := w.out.Bytes()
	w.out = bytes.Buffer{}
	pool.Put(w)
	return packed, nil
}

// Decompress returns the plain body. A body that flag does not call compressed
// is returned as it is. A result of more than limit bytes is ErrBodyTooLong;
// not much more than limit bytes are ever held.
func Decompress(flag SysFlag, body []byte, limit int) ([]byte, error) {
	if flag&Compressed == 0 {
		return body, nil
	}
	plain, more, err := DecompressPrefix(flag, body, limit)
	if more {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrBodyTooLong, limit)
	}
	return plain, err
}

// DecompressPrefix returns at most the first limit bytes of the plain body, and whether it has more.
// If flag does not say that the body is compressed, the result is a slice of it.
func DecompressPrefix(flag SysFlag, body []byte, limit int) (plain []byte, more bool, err error) {
	if flag&Compressed == 0 {
		return body[:min(len(body), limit)], len(body) > limit, nil
	}
	// A buffer that grows takes up to three times its content, so a large body is measured first.
	const measuredFrom = 4 << 20
	var out bytes.Buffer
	n, err := decompressTo(&out, flag, body, min(limit, measuredFrom))
	if err == nil && n > measuredFrom && limit > measuredFrom {
		n, err = decompressTo(io.Discard, flag, body, limit)
		if err == nil {
			out = *bytes.NewBuffer(make([]byte, 0, n+bytes.MinRead))
			n, err = decompressTo(&out, flag, body, limit)
		}
	}
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", ErrBadCompression, err)
	}
	if n > int64(limit) {
		return out.Bytes()[:max(limit, 0)], true, nil
	}
	return out.Bytes(), false, nil
}

// decompressTo writes up to limit+1 bytes of the plain body, and returns their number.
func decompressTo(out io.Writer, flag SysFlag, body []byte, limit int) (_ int64, err error) {
	var r io.Reader
	switch flag & CompressionMask {
	case 0, CompressionZlib:
		r, err = zlib.NewReader(bytes.NewReader(body))
	case CompressionLZ4:
		r = NewLZ4Reader(body)
	case CompressionZstd:
		var d *zstd.Decoder
		d, err = zstd.NewReader(bytes.NewReader(body), zstd.WithDecoderConcurrency(1),
			zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err == nil {
			defer d.Close()
		}
		r = d
	default:
		err = errCompressionKind
	}
	if err != nil {
		return 0, err
	}
	return io.Copy(out, io.LimitReader(r, int64(limit)+1))
}

// maxZstdWindow bounds what a hostile frame header can make the decoder
// allocate; encoders of messages stay far below.
const maxZstdWindow = 8 << 20

// NewLZ4Reader reads LZ4 frames that anybody may have made.
func NewLZ4Reader(packed []byte) io.Reader {
	return lz4.NewReader(&lz4Source{packed: bytes.NewReader(packed)})
}

// An lz4Source refuses one magic word of the legacy format right after another. The library reads
// them one by one and calls itself for each, so that a few MiB of them overflow the stack.
type lz4Source struct {
	packed *bytes.Reader
	magic  bool // was read last
}

func (s *lz4Source) Read(p []byte) (int, error) {
	n, err := s.packed.Read(p)
	magic := string(p[:n]) == "\x02\x21\x4C\x18"
	if magic && s.magic {
		return 0, errors.New("empty frame of the legacy format")
	}
	s.magic = magic
	return n, err
}
