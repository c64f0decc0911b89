package httpapi

import (
	"net/http"
	"strings"
)

// remoteWrite1 is Prometheus's remote write 1.0. Any 2xx confirms it, and a sender must ignore the body.
var remoteWrite1 = &API{
	Ordered:     true,
	recognizes:  func(r *Request) bool { return isProtobuf(r.Header) && r.encoding() == "snappy" },
	acknowledge: acknowledgeWithoutContent,
	confirm:     func(*Request, *Response) Report { return Report{Outcome: Confirmed} },
	invalid:     hasInvalidSamples,
}

// hasInvalidSamples reports whether a response is a receiver's 400, which has plain text. Another type comes from a proxy.
func hasInvalidSamples(status int, h http.Header) bool {
	return status == http.StatusBadRequest && strings.HasPrefix(contentType(h), "text/plain")
}
