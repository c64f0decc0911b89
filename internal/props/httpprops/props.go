// Package httpprops has the properties in which a stored message keeps the parts of an HTTP request, and decides which
// parts may be kept.
//
// They are ordinary properties, so that they pass brokers and sidecars of every release. Any producer can therefore set
// them, and the rules apply again when they are read.
package httpprops

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"
)

// The properties of a message that came by HTTP.
const (
	ContentType      = "HTTP_CONTENT_TYPE"
	ContentEncoding  = "HTTP_CONTENT_ENCODING"  // of the stored body
	RelayRequest     = "HTTP_RELAY_REQUEST"     // such as "POST /write?db=plant"
	RelayHeaders     = "HTTP_RELAY_HEADERS"     // as a URL query
	RelayCompression = "HTTP_RELAY_COMPRESSION" // InZlib or InGzip, if the relay has compressed the body
	RelayTime        = "HTTP_RELAY_TIME"        // at which an earlier sidecar accepted a write for InfluxDB, in Unix milliseconds
)

// A Request is what is replayed of a relayed request, besides its body.
type Request struct {
	Method string
	Path   string // escaped; empty, or beginning with a slash
	Query  string
	Header http.Header
}

// NewRequest returns the parts of a request that may be stored and replayed. It fails if a server could resolve the path to
// a place outside the base path.
func NewRequest(method, path, query string, header http.Header) (*Request, error) {
	if method != http.MethodPost && method != http.MethodPut {
		return nil, fmt.Errorf("cannot relay the method %.16q, only POST and PUT", method)
	}
	if !staysBelow(path) {
		return nil, fmt.Errorf("cannot relay the path %.80q, which could lead out of the upstream's url", path)
	}
	r := &Request{Method: method, Path: path, Query: unsafeInQuery.ReplaceAllStringFunc(query, url.QueryEscape), Header: http.Header{}}
	r.dropParameters(IsCredential)
	for name, values := range header {
		if !isEndToEnd(name) || IsCredential(name) || httpguts.HeaderValuesContainsToken(header["Connection"], name) {
			continue
		}
		for _, value := range values {
			if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
				return nil, fmt.Errorf("cannot relay the header %.64q, which has an illegal character", name)
			}
			r.Header.Add(name, value)
		}
	}
	return r, nil
}

// Encode returns the values of RelayRequest and RelayHeaders.
func (r *Request) Encode() (request, headers string) {
	request = r.Method + " " + r.Path
	if r.Query != "" {
		request += "?" + r.Query
	}
	return request, url.Values(r.Header).Encode()
}

// ParseRequest reads the results of Encode.
func ParseRequest(request, headers string) (*Request, error) {
	method, target, _ := strings.Cut(request, " ")
	path, query, _ := strings.Cut(target, "?")
	header, err := url.ParseQuery(headers)
	if err != nil {
		return nil, errors.New("the property " + RelayHeaders + " is not a URL query")
	}
	return NewRequest(method, path, query, http.Header(header))
}

// URL returns the address of the request below base, whose parameters override those of the request.
func (r Request) URL(base url.URL) *url.URL {
	if r.Path != "" {
		base.RawPath = strings.TrimSuffix(base.EscapedPath(), "/") + r.Path
		base.Path, _ = url.PathUnescape(base.RawPath) // NewRequest has checked it
	}
	for pair := range strings.SplitSeq(base.RawQuery, "&") {
		r.dropParameters(func(name string) bool { return SameName(name, parameterName(pair)) })
	}
	base.RawQuery = strings.Trim(base.RawQuery+"&"+r.Query, "&")
	return &base
}

// dropParameters keeps the order and the spelling of the others.
func (r *Request) dropParameters(drop func(name string) bool) {
	r.Query = strings.Join(slices.DeleteFunc(strings.Split(r.Query, "&"), func(pair string) bool { return drop(parameterName(pair)) }), "&")
}

func parameterName(pair string) string {
	escaped, _, _ := strings.Cut(pair, "=")
	name, err := url.QueryUnescape(escaped)
	if err != nil {
		return escaped
	}
	return name
}

var (
	// unsafeInQuery includes the semicolon, at which some servers begin another parameter.
	unsafeInQuery = regexp.MustCompile(`[^!-~]|[#;]`)
	escapedPath   = regexp.MustCompile(`^(/[\w.~!$&'()*+,;=:@%\[\]-]+)*/?$`)
	// escapingPath matches a decoded path. Some servers decode twice, take a backslash for a slash, or ignore what
	// follows the dots of a segment.
	escapingPath = regexp.MustCompile(`^//|[%\\]|/ *\.[. ]*($|[/;?#])`)
)

func staysBelow(escaped string) bool {
	path, err := url.PathUnescape(escaped)
	return err == nil && escapedPath.MatchString(escaped) && !escapingPath.MatchString(path) &&
		utf8.ValidString(path) && !strings.ContainsFunc(path, unicode.IsControl)
}

// IsRelayPath reports whether a request can have an escaped path, which is not empty.
func IsRelayPath(escaped string) bool { return escaped != "" && staysBelow(escaped) }

// pathSecret matches a query that was appended without "?", and a segment as long as a token.
var pathSecret = regexp.MustCompile(`[?&;=].*|[^/?&;=]{24,}`)

// WithoutSecrets returns a path with "..." in place of what may be a secret.
func WithoutSecrets(path string) string { return pathSecret.ReplaceAllString(path, "...") }

// Leftover marks a dead letter whose body is not its producer's, but is ready for the server. It has been through the route's
// template, and no checksum in a header of the producer fits it.
const Leftover = "SLUICE_LEFTOVER"
