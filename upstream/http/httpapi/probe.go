package httpapi

import (
	"net/http"
	"strings"
)

// Probe returns the relay's response if r is what a client asks before it writes. path is the one that the server would get.
func Probe(r *http.Request, path string) (Acknowledgement, bool) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return declineHandshake(r)
	}
	for _, probe := range [...]func(string) (Acknowledgement, bool){probeElasticsearch, probeInfluxDB, probeLoki, probeSplunk} {
		ack, ok := probe(strings.TrimSuffix(path, "/"))
		if ok {
			return ack, true
		}
	}
	return Acknowledgement{}, false
}
