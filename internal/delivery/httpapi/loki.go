package httpapi

import (
	"net/http"
	"regexp"
	"strings"
)

// loki is Loki's push API. While a tenant's ingestion is blocked, Loki responds with 260 and stores nothing.
var loki = &API{
	recognizes:  func(r *Request) bool { return lokiPath.MatchString(r.URL.Path) },
	acknowledge: acknowledgeWithoutContent,
	confirm:     confirmWithoutContent,
	part:        lokiPart,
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
		return jsonPart(series, body)
	}
	if r.encoding() == "snappy" {
		return protobufPart(series, body, streamsField)
	}
	plain := decode("snappy", body, maxPlain)
	p := protobufPart(series, plain, streamsField)
	if plain == nil || p == nil {
		return nil
	}
	p.assemble = func(records [][]byte) []byte { return Encode("snappy", concatenate(records)) }
	return p
}
