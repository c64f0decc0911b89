package httpapi

import (
	"bytes"
	"net/http"
	"regexp"
	"strings"
)

// loki is Loki's push API. While a tenant's ingestion is blocked, Loki responds with 260 and stores nothing.
// Its 400 in plain text names bad entries or streams, and it has stored the others.
var loki = &API{
	Ordered:     true,
	Vague:       true,
	recognizes:  func(r *Request) bool { return lokiPath.MatchString(r.URL.Path) },
	acknowledge: acknowledgeWithoutContent,
	confirm:     confirmWithoutContent,
	explain:     explainLoki,
	part:        lokiPart,
}

// namesEntries tells the errors of validation from those of a push that Loki cannot read, of which it stores nothing.
var namesEntries = regexp.MustCompile(`(?i)\b(entry|entries|streams?|labels?)[ :]`)

func explainLoki(_ *Request, f *Failure) Report {
	report := Report{Invalid: f.Status == http.StatusBadRequest && f.isPlainText()}
	if report.Invalid && namesEntries.Match(f.Start) && !bytes.Contains(f.Start, []byte("PushRequest")) {
		report.Outcome = ProbablyPartlyRejected
	}
	return report
}

var lokiPath = regexp.MustCompile(`/loki/api/v1/push/?$`)

func probeLoki(path string) (Acknowledgement, bool) {
	return Acknowledgement{Status: http.StatusOK, ContentType: "text/plain", Body: "ready\n"}, path == "/ready"
}

// lokiPart takes any type but JSON for protobuf, as Loki does. That is compressed with snappy, also if no header says so.
func lokiPart(r *Request, body []byte, maxPlain int) *Part {
	const streamsField = 1
	series := r.URL.Path + contentType(r.Header)
	if strings.Contains(contentType(r.Header), "json") {
		p := jsonPart(series, body)
		span, readable := newestLine(body)
		if p == nil || !readable {
			return nil
		}
		p.Span = span
		return p
	}
	if r.encoding() != "snappy" {
		body = decode("snappy", body, maxPlain)
	}
	p := protobufPart(series, body, streamsField)
	if body == nil || p == nil {
		return nil
	}
	p.Span = newestEntry(body)
	if r.encoding() != "snappy" {
		p.assemble = func(records [][]byte) []byte { return Encode("snappy", concatenate(records)) }
	}
	return p
}
