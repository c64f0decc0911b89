package web

import (
	"net/http"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// clientOf returns the sender of a request.
func clientOf(r *http.Request) ingest.Client {
	v := httpguard.VisitorOf(r)
	return ingest.Client{Addr: v.Addr, Peer: v.Peer, User: v.User, Password: v.Password, Tries: v.Tries}
}

// mayWatch decides who sees the names and figures of topics and upstreams. This host needs no
// password for it.
func (d *Door) mayWatch(r *http.Request) error {
	c := clientOf(r)
	c.Trusted = httpguard.VisitorOf(r).Near
	return d.ingest.Authenticate(c)
}
