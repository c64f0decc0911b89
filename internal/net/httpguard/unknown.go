package httpguard

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// UnknownPattern is the pattern of the requests that RejectUnknown responds to.
const UnknownPattern = "/"

var methods = []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodOptions}

// RejectUnknown makes mux respond with a JSON error to the requests that none of its other patterns match: 405 if
// the path has other methods, and else 404. advise returns the right form for a path. No response repeats the path,
// which may hold a secret that the client would log.
func RejectUnknown(mux *http.ServeMux, advise func(*http.Request) string) {
	mux.HandleFunc(UnknownPattern, func(w http.ResponseWriter, r *http.Request) {
		status, text := http.StatusNotFound, "unknown path; "+advise(r)
		switch allowed := methodsOf(mux, *r.URL); {
		case allowed != "":
			w.Header().Set("Allow", allowed)
			status, text = http.StatusMethodNotAllowed, "this path allows only "+allowed+"; "+advise(r)
		case methodsOf(mux, url.URL{Path: strings.TrimSuffix(r.URL.Path, "/")}) != "":
			text = "unknown path; remove the slash at its end"
		}
		Reject(w, status, &protocol.Error{Code: protocol.InvalidParameter, Remark: text})
	})
}

// methodsOf returns the methods with which mux serves a URL, as the value of an Allow header.
func methodsOf(mux *http.ServeMux, target url.URL) string {
	var allowed []string
	for _, method := range methods {
		_, pattern := mux.Handler(&http.Request{Method: method, URL: &target})
		if pattern != UnknownPattern {
			allowed = append(allowed, method)
		}
	}
	return strings.Join(allowed, ", ")
}
