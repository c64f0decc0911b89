package httpapi

import (
	"net/http"
	"regexp"
)

// loki is Loki's push API. While a tenant's ingestion is blocked, Loki responds with 260 and stores nothing.
var loki = &API{
	recognizes:  func(r *Request) bool { return lokiPath.MatchString(r.URL.Path) },
	acknowledge: acknowledgeWithoutContent,
	confirm:     confirmWithoutContent,
}

var lokiPath = regexp.MustCompile(`/loki/api/v1/push/?$`)

func probeLoki(path string) (Acknowledgement, bool) {
	return Acknowledgement{Status: http.StatusOK, ContentType: "text/plain", Body: "ready\n"}, path == "/ready"
}
