package httpapi

import (
	"bytes"
	"encoding/json"
	"path"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file finds the newest record of a request, for servers that refuse what is much older than the newest that they hold.

// MaxSpan bounds the time between the newest records of requests that are joined. A longer request could move the server's
// window past its own beginning, and would then be refused if it had to be repeated.
const MaxSpan = 10 * time.Minute

// HasWindow reports whether the request's API is Ordered. It does not read the body.
func (r *Request) HasWindow() bool { return Of(r).Ordered || otlpPath.MatchString(r.URL.Path) }

// A Span is the range of the times of some requests, in Unix milliseconds. The zero value is empty.
type Span struct{ from, to int64 }

func spanAt(millis int64) Span { return Span{millis, millis} }

// With returns the span that includes both, and whether it is at most MaxSpan.
func (s Span) With(other Span) (both Span, fits bool) {
	switch {
	case s == Span{}:
		return other, true
	case other == Span{}:
		return s, true
	}
	both = Span{min(s.from, other.from), max(s.to, other.to)}
	return both, uint64(both.to-both.from) <= uint64(MaxSpan.Milliseconds())
}

// eachNested visits the contents of the repeated field with a number.
func eachNested(data []byte, number protowire.Number, visit func([]byte)) {
	eachField(data, func(f field) {
		if f.number == number {
			visit(f.bytes)
		}
	})
}

// newestSample reads a request of remote write. Its versions differ in the numbers of two fields.
func newestSample(body []byte, seriesField, histogramField protowire.Number) Span {
	const sampleField, sampleTimeField, histogramTimeField = 2, 2, 15
	var newest int64
	eachNested(body, seriesField, func(series []byte) {
		eachField(series, func(f field) {
			switch f.number {
			case sampleField:
				newest = max(newest, int64(findField(f.bytes, sampleTimeField).integer))
			case histogramField:
				newest = max(newest, int64(findField(f.bytes, histogramTimeField).integer))
			}
		})
	})
	return spanAt(newest)
}

// newestEntry reads a push to Loki in protobuf.
func newestEntry(body []byte) Span {
	const streamField, entryField, timeField, secondsField = 1, 2, 1, 1
	var newest int64
	eachNested(body, streamField, func(stream []byte) {
		eachNested(stream, entryField, func(entry []byte) {
			newest = max(newest, int64(findField(findField(entry, timeField).bytes, secondsField).integer))
		})
	})
	return spanAt(newest * 1000)
}

// newestLine reads a push to Loki in JSON. ok is false if Loki could not read it, and would refuse all that it is joined with.
func newestLine(body []byte) (newest Span, ok bool) {
	var push struct {
		Streams []struct {
			Stream map[string]string
			Values [][]json.RawMessage
		}
	}
	if json.Unmarshal(body, &push) != nil {
		return Span{}, false
	}
	var nanos int64
	for _, stream := range push.Streams {
		for _, entry := range stream.Values {
			if len(entry) < 2 || entry[0][0] != '"' || entry[1][0] != '"' {
				return Span{}, false
			}
			at, err := strconv.ParseInt(string(entry[0][1:len(entry[0])-1]), 10, 64)
			if err != nil {
				return Span{}, false
			}
			nanos = max(nanos, at)
		}
	}
	return spanAt(nanos / int64(time.Millisecond)), true
}

// newestExported reads the metrics or logs of OTLP. The other signals meet no window.
func newestExported(r *Request, body []byte) Span {
	var nanos uint64
	switch signal := path.Base(r.URL.Path); {
	case signal != "metrics" && signal != "logs":
	case isProtobuf(r.Header):
		eachExportedTime(body, signal, func(at uint64) { nanos = max(nanos, at) })
	default:
		for rest, found := body, true; found; {
			_, rest, found = bytes.Cut(rest, []byte(`"timeUnixNano"`))
			value := bytes.TrimLeft(rest, ": \t\r\n\"")
			digits := value[:len(value)-len(bytes.TrimLeft(value, "0123456789"))]
			at, _ := strconv.ParseUint(string(digits), 10, 64) // the server judges it
			nanos = max(nanos, at)
		}
	}
	return spanAt(int64(nanos / uint64(time.Millisecond)))
}

// eachExportedTime visits the times of the log records or data points of an export in protobuf.
func eachExportedTime(body []byte, signal string, visit func(nanos uint64)) {
	const resourceField, scopeField, recordField, logTimeField = 1, 2, 2, 1
	const gauge, sum, histogram, exponentialHistogram, summary, pointField, pointTimeField = 5, 7, 9, 10, 11, 1, 3
	eachRecord := func(record []byte) {
		if signal == "logs" {
			visit(findField(record, logTimeField).integer)
			return
		}
		eachField(record, func(f field) {
			switch f.number {
			case gauge, sum, histogram, exponentialHistogram, summary:
				eachNested(f.bytes, pointField, func(point []byte) { visit(findField(point, pointTimeField).integer) })
			}
		})
	}
	eachNested(body, resourceField, func(resource []byte) {
		eachNested(resource, scopeField, func(scope []byte) { eachNested(scope, recordField, eachRecord) })
	})
}
