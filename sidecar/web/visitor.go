package web

import (
	"net/http"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// clientOf returns the sender of a request.
func clientOf(r *http.Request) ingest.Client {
	v := httpguard.VisitorOf(r)
	return ingest.Client{Addr: v.Addr, Peer: v.Peer, Remote: !v.Near, User: v.User, Password: v.Password, Tries: v.Tries}
}

// mayWatch decides who sees the names and figures of topics and upstreams. This host needs no
// password for it.
func (d *Door) mayWatch(r *http.Request) error {
	c := clientOf(r)
	c.Trusted = httpguard.VisitorOf(r).Near
	c.Remote = false // the rule for other hosts has been applied, and exempts metrics
	return d.ingest.Authenticate(c)
}

// refuseOtherHost responds to a request that the rule for other hosts does not serve.
func (d *Door) refuseOtherHost(w http.ResponseWriter, r *http.Request, err *protocol.Error) {
	d.ingest.CountDenial()
	d.record(r, err)
	switch {
	case fromSidecar(r): // after 401 it keeps its messages, and slows down
		refuse(w, r, &statusError{http.StatusUnauthorized, err})
	case d.o.Core == nil && relaySubtree.MatchString(d.withRelayTopic(r).URL.Path): // a shipper drops its data after 403
		refuse(w, r, &protocol.Error{Code: protocol.ServiceNotAvailable, Remark: err.Remark, Reason: err.Reason})
	default:
		refuse(w, r, err)
	}
}
