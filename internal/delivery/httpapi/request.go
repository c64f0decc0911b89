package httpapi

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/klauspost/compress/snappy"
)

// maxPlainBody bounds a decoded request.
const maxPlainBody = 64 << 20

// A Request is a write request as its server gets it.
type Request struct {
	URL    *url.URL
	Header http.Header
	Body   []byte // in its Content-Encoding; the relay leaves it out
	// Open is what the relay has in place of Body. Each call returns a reader of all its Size bytes.
	Open func() io.Reader
	Size int
}

func contentType(h http.Header) string { return strings.ToLower(h.Get("Content-Type")) }

func isProtobuf(h http.Header) bool { return strings.Contains(contentType(h), "protobuf") }

func (r *Request) encoding() string { return strings.ToLower(r.Header.Get("Content-Encoding")) }

// PlainBody returns the body without its encoding, or nil if that is not possible.
func (r *Request) PlainBody() []byte {
	switch r.encoding() {
	case "", "identity":
		return r.Body
	case "gzip":
		return readDecoded(gzip.NewReader(bytes.NewReader(r.Body)))
	case "deflate":
		return readDecoded(zlib.NewReader(bytes.NewReader(r.Body)))
	case "snappy":
		size, err := snappy.DecodedLen(r.Body)
		if err != nil || size >= maxPlainBody {
			return nil
		}
		body, _ := snappy.Decode(nil, r.Body) // nil after an error
		return body
	}
	return nil
}

func readDecoded(in io.Reader, err error) []byte {
	if err != nil {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(in, maxPlainBody))
	if err != nil || len(body) == maxPlainBody {
		return nil
	}
	return body
}

// recordBoundary matches a second line, a JSON array, or a second JSON object.
var recordBoundary = regexp.MustCompile(`[\n\[]|}\s*{`)

// MayHaveSeveralRecords reports whether a server could store only a part of the body.
func (r *Request) MayHaveSeveralRecords() bool {
	body := r.PlainBody()
	return body == nil || isProtobuf(r.Header) || !utf8.Valid(body) || recordBoundary.Match(bytes.TrimSpace(body))
}
