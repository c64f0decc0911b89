package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
)

// otlp is OpenTelemetry's protocol. A success has an export response in protobuf or JSON, which may be empty.
// A partial success has stored all but the records that it counts, and forbids a retry. Prometheus, Mimir and Loki have a
// time window, also behind a collector.
var otlp = &API{
	Ordered:     true,
	recognizes:  isExport,
	acknowledge: acknowledgeOTLP,
	confirm:     confirmExport,
	explain:     explainExport,
	part:        exportPart,
}

// explainExport recognizes a receiver's 400, which the protocol reserves for bad data. Another type comes from a proxy.
func explainExport(_ *Request, f *Failure) Report {
	fromReceiver := f.isPlainText() || isProtobuf(f.Header) || strings.Contains(contentType(f.Header), "json")
	return Report{Invalid: f.Status == http.StatusBadRequest && fromReceiver}
}

var (
	otlpPath   = regexp.MustCompile(`/v1\w*/(traces|metrics|logs|profiles)/?$`)
	exportJSON = regexp.MustCompile(`(?i)^\s*\{\s*"resource_?(spans|metrics|logs|profiles)"`)
)

// isExport looks at the body too, because other APIs have such paths.
func isExport(r *Request) bool {
	return otlpPath.MatchString(r.URL.Path) && (isProtobuf(r.Header) || exportJSON.Match(r.PlainBody()))
}

// acknowledgeOTLP returns an empty message in the encoding of the request.
func acknowledgeOTLP(r *Request) Acknowledgement {
	if isProtobuf(r.Header) {
		return Acknowledgement{Status: http.StatusOK, ContentType: "application/x-protobuf"}
	}
	return successInJSON("{}\n")
}

// exportPart refuses profiles with a dictionary, which their records refer to.
func exportPart(r *Request, body []byte, _ int) *Part {
	const resourcesField = 1
	series := r.URL.Path + contentType(r.Header) // that differs only between exporters
	var p *Part
	if isProtobuf(r.Header) {
		p = protobufPart(series, body, resourcesField)
	} else {
		p = jsonPart(series, body)
	}
	if p != nil {
		p.Span = newestExported(r, body)
	}
	return p
}

func confirmExport(_ *Request, resp *Response) Report {
	const partialSuccessTag = 0x0a
	body, err := io.ReadAll(resp.Body)
	text := bytes.TrimSpace(body)
	switch {
	case err != nil:
		return unconfirmed(incompleteBody)
	case resp.Status > http.StatusNoContent: // see loki
	case len(text) == 0:
		return Report{Outcome: Confirmed}
	case text[0] == '{' && json.Valid(text):
		return readSummary(bytes.NewReader(text), resp.Progress).report()
	case (isProtobuf(resp.Header) || body[0] == partialSuccessTag) && eachField(body, func(field) {}):
		return readPartialSuccess(body).report()
	}
	return unconfirmed("that is no response of OTLP").saying(body)
}

// A partialSuccess has the same field numbers for all signals. With a count of 0 it is a warning.
type partialSuccess struct {
	rejected uint64
	message  []byte
}

func readPartialSuccess(response []byte) partialSuccess {
	const partialSuccessField, rejectedField, messageField = 1, 1, 2
	partial := findField(response, partialSuccessField).bytes
	return partialSuccess{findField(partial, rejectedField).integer, findField(partial, messageField).bytes}
}

func (p partialSuccess) report() Report {
	if p.rejected == 0 {
		return Report{Outcome: Confirmed}
	}
	return Report{Outcome: PartlyRejected, Reason: fmt.Sprintf("with a partial success: %d rejected", p.rejected), Text: string(p.message)}
}

// rejectsAny reads a partial success in JSON, in which the name of the count depends on the signal.
func rejectsAny(partial json.RawMessage) bool {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(partial, &fields) // any other value has no count
	for name, count := range fields {
		if strings.HasPrefix(name, "rejected") && bytes.ContainsAny(count, "123456789") {
			return true
		}
	}
	return false
}
