package httpapi

import (
	"bytes"
	"net/http"
	"strings"
)

// remoteWrite1 is Prometheus's remote write 1.0. Any 2xx confirms it, and a sender must ignore the body.
// Without a window for late samples, Prometheus drops a sample that is older than another of its series in the same request, and
// returns no error. A joined request can therefore lose a sample that would have been refused in a request of its own.
var remoteWrite1 = &API{
	Ordered:     true,
	recognizes:  func(r *Request) bool { return isProtobuf(r.Header) && r.encoding() == "snappy" },
	acknowledge: acknowledgeWithoutContent,
	confirm:     func(*Request, *Response) Report { return Report{Outcome: Confirmed} },
	explain:     explainSamples,
	seriesField: series1Field,
	part: func(r *Request, body []byte, _ int) *Part {
		const histogramField = 4
		p := protobufPart(r.URL.Path, body, series1Field, metadataField)
		if p != nil {
			p.Span = newestSample(body, series1Field, histogramField)
		}
		return p
	},
}

const series1Field, metadataField = 1, 3

// explainSamples recognizes a receiver's 400, which has plain text; another type comes from a proxy. Prometheus 2.42 responds
// with 500 to samples before its window. Either may have stored nothing, and a repeat does no harm.
func explainSamples(_ *Request, f *Failure) Report {
	tooOld := f.Status == http.StatusInternalServerError && bytes.HasPrefix(f.Start, []byte("too old sample"))
	return Report{Invalid: f.isPlainText() && (f.Status == http.StatusBadRequest || tooOld)}
}

// NeedsSnappy reports whether a request is remote write in an encoding that its sender gives up after 415. The relay
// cannot ask the server, and all receivers accept snappy. Other senders of version 1.0 keep their configured encoding.
func NeedsSnappy(r *Request) bool {
	fromVMAgent := r.Header.Get("X-VictoriaMetrics-Remote-Write-Version") != "" || strings.HasPrefix(r.Header.Get("User-Agent"), "vmagent")
	return fromVMAgent && r.encoding() == "zstd" || remoteWrite2.recognizes(r) && r.encoding() != "snappy"
}

// declineHandshake responds to the question by which older releases of vmagent choose between zstd and snappy.
func declineHandshake(r *http.Request) (Acknowledgement, bool) {
	ack := Acknowledgement{Status: http.StatusBadRequest, ContentType: "text/plain", Body: "use Prometheus's remote write\n"}
	return ack, r.ContentLength == 0 && r.URL.Query().Has("get_vm_proto_version")
}
