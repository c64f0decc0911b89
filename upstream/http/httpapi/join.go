package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file joins requests into one that has the records of all, in their order. A body is joined only if its structure is
// known and complete, so that it cannot change the meaning of its neighbors.

// plainFactor is how much a compressed body may exceed a size limit once it is decoded. With the default of 1 MiB, that
// stays below the 4 MiB that Loki and the OpenTelemetry Collector pass on by gRPC.
const plainFactor = 3

// A Part is the content of a request that can be joined with others.
type Part struct {
	// Series names what the request may write to. Requests that have one in common must keep their order.
	Series []string
	// Size is what the part counts against the size limit of a request.
	Size int
	// Actions is the number of results that it gets from a bulk API.
	Actions int
	// Span is the time of its newest record, if the server has a time window.
	Span Span

	envelope string // everything besides the records that must be equal
	encoding string
	records  []byte
	assemble func(records [][]byte) []byte
}

// requestHeaders describe one request or its sender, and do not affect what is stored. Any other header may, so only these
// exact names are left out of a joined request.
var requestHeaders = []string{
	"date", "user-agent", "retry-attempt", "x-sluice-id", "sluice-properties",
	"traceparent", "tracestate", "baggage", "b3", "x-b3-traceid", "x-b3-spanid", "x-b3-parentspanid", "x-b3-sampled", "x-b3-flags",
	"uber-trace-id", "x-amzn-trace-id", "x-cloud-trace-context", "sentry-trace", "elastic-apm-traceparent", "grpc-trace-bin",
	"x-datadog-trace-id", "x-datadog-parent-id", "x-datadog-sampling-priority", "x-datadog-tags",
	"request-id", "x-request-id", "correlation-id", "x-correlation-id", "x-opaque-id", "x-ms-client-request-id",
	"content-md5", "digest", "content-digest", "repr-digest",
	"x-elastic-client-meta", "x-elastic-event-count", "x-elastic-uncompressed-request-length",
}

func isRequestHeader(name string) bool { return slices.Contains(requestHeaders, strings.ToLower(name)) }

// ForgetRequest removes the headers that are true only of a request's original body.
func ForgetRequest(header http.Header) {
	maps.DeleteFunc(header, func(name string, _ []string) bool {
		return isRequestHeader(name) && name != "User-Agent" && name != "Sluice-Properties"
	})
}

// Part returns nil if the request cannot be joined, or if its size exceeds limit.
func (a *API) Part(r *Request, limit int) *Part {
	if a.part == nil || len(r.Body) > limit {
		return nil
	}
	body := decode(r.encoding(), r.Body, plainFactor*limit)
	if body == nil {
		return nil
	}
	p := a.part(r, body, plainFactor*limit)
	if p == nil {
		return nil
	}
	shared := maps.Clone(r.Header)
	maps.DeleteFunc(shared, func(name string, _ []string) bool { return isRequestHeader(name) })
	if r.encoding() != "snappy" { // which is part of a protocol; a server that takes one of the others takes that of the first part
		delete(shared, "Content-Encoding")
	}
	p.envelope += fmt.Sprintf("%q %q", r.URL.RequestURI(), shared) // a map is printed in the order of its keys
	target := "\n" + r.target()
	for i := range p.Series {
		p.Series[i] += target
	}
	p.Size, p.encoding = max(len(r.Body), len(p.records)/plainFactor), r.encoding()
	return p
}

// SizeAfter returns what the part counts in a request that begins with another, whose encoding it then gets.
func (p *Part) SizeAfter(first *Part) int {
	if p.encoding != first.encoding {
		return max(p.Size, len(p.records))
	}
	return p.Size
}

// Fits reports whether two parts can share a request.
func (p *Part) Fits(other *Part) bool { return p.envelope == other.envelope }

// Join returns the encoded body for parts that fit each other. It removes from the header of the first what is true only of that one.
func Join(header http.Header, parts []*Part) []byte {
	ForgetRequest(header)
	var records [][]byte
	for _, p := range parts {
		if len(p.records) > 0 {
			records = append(records, p.records)
		}
	}
	return Encode(parts[0].encoding, parts[0].assemble(records))
}

func concatenate(records [][]byte) []byte { return slices.Concat(records...) }

// linesPart returns the part of a body with one record to a line.
func linesPart(series string, body []byte) *Part {
	if !bytes.HasSuffix(body, []byte("\n")) {
		body = append(slices.Clip(body), '\n')
	}
	return &Part{Series: []string{series}, records: body, assemble: concatenate}
}

// protobufPart returns nil unless a message has only the given repeated fields.
func protobufPart(series string, body []byte, repeated ...protowire.Number) *Part {
	known := true
	wellFormed := eachField(body, func(f field) { known = known && f.bytes != nil && slices.Contains(repeated, f.number) })
	if !wellFormed || !known {
		return nil
	}
	return &Part{Series: []string{series}, records: body, assemble: concatenate}
}

var listStart = regexp.MustCompile(`^\s*\{\s*("\w+")\s*:\s*\[`)

// jsonPart returns nil unless the body is an object whose only member is an array.
func jsonPart(series string, body []byte) *Part {
	const space = " \t\r\n"
	start := listStart.FindSubmatch(body)
	if start == nil {
		return nil
	}
	list, closed := bytes.CutSuffix(bytes.TrimRight(body[len(start[0])-1:], space), []byte("}"))
	list = bytes.TrimRight(list, space)
	if !closed || !json.Valid(list) {
		return nil
	}
	name := string(start[1])
	return &Part{
		Series: []string{series}, envelope: name, records: bytes.Trim(list[1:len(list)-1], space),
		assemble: func(records [][]byte) []byte {
			return fmt.Appendf(nil, "{%s:[%s]}", name, bytes.Join(records, []byte(",")))
		},
	}
}
