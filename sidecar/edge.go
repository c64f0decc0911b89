package sidecar

import (
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
)

// openEdge reads who the sidecar is to its upstreams, and tells their senders.
func (s *Sidecar) openEdge(o Options, sp *spool.Spool) (err error) {
	if s.edge, err = edge.Open(edge.Options{Dir: o.Dir, FS: o.FS, Spool: sp, ID: o.EdgeID, Logger: o.Logger, CopyIDs: true}); err != nil {
		return err
	}
	if o.Replication != nil {
		s.edge.Replicate(o.Replication.Barrier)
	}
	s.attach(o.Upstreams)
	return nil
}

// attach connects the senders of new settings to the sidecar's parts, and notes what each can do.
func (s *Sidecar) attach(upstreams map[string]Upstream) {
	features := s.attachSenders(upstreams)
	for _, f := range features {
		if relay := f.RelayReplies; relay != nil {
			relay(func(clientID string) (forward.Requester, bool) { return s.engine.ClientConn(clientID) })
		}
	}
	s.rings.setUpstreams(features)
}
