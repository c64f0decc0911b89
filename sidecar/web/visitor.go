package web

import (
	"net/http"

	"github.com/sluicemq/sluice/internal/httpguard"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// clientOf returns the sender of a request.
func clientOf(r *http.Request) ingest.Client {
	v := httpguard.VisitorOf(r)
	return ingest.Client{Addr: v.Addr, Peer: v.Peer, User: v.User, Password: v.Password}
}

// mayWatch decides who sees the names and figures of topics and upstreams. This host needs no
// password for it.
func (d *Door) mayWatch(r *http.Request) error {
	c := clientOf(r)
	c.Trusted = httpguard.VisitorOf(r).Near
	return d.ingest.Authenticate(c)
}

// private serves those who may watch.
func (d *Door) private(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := d.mayWatch(r); err != nil {
			refuse(w, r, err)
			return
		}
		h.ServeHTTP(w, r)
	}
}

// probe tells everybody the status code, which is all that a load balancer needs. Such a one is
// not counted or logged as refused.
func (d *Door) probe(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if v := httpguard.VisitorOf(r); !v.Near && v.User == "" && d.ingest.WantsCredentials() || d.mayWatch(r) != nil {
			w = httpguard.WithoutBody(w)
		}
		h.ServeHTTP(w, r)
	}
}
