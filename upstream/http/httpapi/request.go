package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"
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
func (r *Request) PlainBody() []byte { return decode(r.encoding(), r.Body, maxPlainBody) }

// recordBoundary matches a second line, a JSON array, or a second JSON object.
var recordBoundary = regexp.MustCompile(`[\n\[]|}\s*{`)

// MayHaveSeveralRecords reports whether a server could store only a part of the body.
func (r *Request) MayHaveSeveralRecords() bool {
	body := r.PlainBody()
	return body == nil || isProtobuf(r.Header) || !utf8.Valid(body) || recordBoundary.Match(bytes.TrimSpace(body))
}
