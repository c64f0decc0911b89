package web

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// A converter decodes a body that has arrived completely, so a slow client never holds a decoder's memory.
type converter interface {
	// estimate returns the probable size of the result.
	estimate(src []byte) int
	// overhead returns what convert needs if dst has size bytes: spare capacity of dst, and bytes that it may allocate.
	overhead(size int) (spare, allocated int)
	// convert writes the result to dst and returns its size. It returns io.ErrShortBuffer if dst is too small.
	convert(dst, src []byte) (int, error)
}

// contentEncodings returns the encodings of the body in lower case, without "identity".
func contentEncodings(r *http.Request) (names []string) {
	for _, header := range r.Header["Content-Encoding"] {
		for name := range strings.SplitSeq(strings.ToLower(header), ",") {
			if name = strings.TrimSpace(name); name != "" && name != "identity" {
				names = append(names, name)
			}
		}
	}
	return names
}

// decompressor returns the converter for the encodings, or nil if there are none.
func decompressor(encodings []string) (converter, error) {
	switch all := strings.Join(encodings, ", "); all {
	case "":
		return nil, nil
	case "gzip", "x-gzip":
		return gzipDecoder{}, nil
	case "zstd":
		return zstdDecoder{}, nil
	default:
		return nil, unsupported(fmt.Sprintf("Content-Encoding %.64q is not supported; use gzip, zstd or none", all))
	}
}

// sniffCompression returns the name of the encoding whose magic number starts data, or "".
func sniffCompression(data []byte) string {
	switch {
	case bytes.HasPrefix(data, []byte("\x1f\x8b\x08")):
		return "gzip"
	case bytes.HasPrefix(data, []byte("\x28\xb5\x2f\xfd")):
		return "zstd"
	}
	return ""
}

func corrupt(encoding string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return malformed("cannot decode the %s body: it is truncated", encoding)
	}
	return malformed("cannot decode the %s body: %v", encoding, err)
}

type gzipDecoder struct{}

// estimate trusts the trailer, which is exact for a valid body with one member, as far as deflate can expand.
func (gzipDecoder) estimate(src []byte) int {
	const maxRatio = 1032
	if len(src) < 4 {
		return 0
	}
	return int(min(int64(binary.LittleEndian.Uint32(src[len(src)-4:])), maxRatio*int64(len(src)), math.MaxInt32))
}

func (gzipDecoder) overhead(int) (spare, allocated int) { return 0, 64 << 10 }

func (gzipDecoder) convert(dst, src []byte) (n int, err error) {
	r, err := gzip.NewReader(bytes.NewReader(src))
	if err != nil {
		return 0, corrupt("gzip", err)
	}
	for err == nil {
		var more int
		if n < len(dst) {
			more, err = r.Read(dst[n:])
		} else if more, err = r.Read(make([]byte, 1)); more > 0 {
			return 0, io.ErrShortBuffer
		}
		n += more
	}
	if !errors.Is(err, io.EOF) {
		return 0, corrupt("gzip", err)
	}
	return n, nil
}

// A zstdDecoder uses the result as the window, so the window size that a frame declares costs nothing.
type zstdDecoder struct{}

func (zstdDecoder) estimate(src []byte) int {
	const usualRatio = 8
	var h zstd.Header
	if h.Decode(src) == nil && h.HasFCS {
		return int(min(h.FrameContentSize, math.MaxInt32))
	}
	return int(min(usualRatio*int64(len(src)), math.MaxInt32))
}

// overhead allows for the two ways in which the library handles a block that does not fit. It may report the
// block as corrupt; with a block to spare, the output is longer than dst by then. Or it appends to a larger copy.
func (zstdDecoder) overhead(size int) (spare, allocated int) {
	const maxBlock = 128 << 10
	return maxBlock + 64, 4*maxBlock + size + size/2
}

func (z zstdDecoder) convert(dst, src []byte) (int, error) {
	const anyWindow = 1 << 41
	if len(src) == 0 {
		return 0, corrupt("zstd", io.EOF)
	}
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(anyWindow), zstd.WithDecoderMaxMemory(anyWindow))
	if err != nil {
		return 0, err
	}
	defer d.Close()
	var out []byte
	_, allocated := z.overhead(len(dst))
	membudget.Allocate(allocated, func() { out, err = d.DecodeAll(src, dst[:0]) })
	switch {
	case errors.Is(err, zstd.ErrDecoderSizeExceeded), len(out) > len(dst):
		return 0, io.ErrShortBuffer
	case err != nil:
		return 0, corrupt("zstd", err)
	}
	return copy(dst, out), nil
}
