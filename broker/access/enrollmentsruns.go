package access

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// reconnectGrace is how long a closed connection keeps out a copy that is waiting, so that a reload does not let it in.
const reconnectGrace = 2 * time.Second

// errContested is no refusal, because the other run has not been probed. The edge's next attempt does that.
var errContested = errors.New("another run of this edge has a connection")

func sameEnrollment(a, b *enroll.Identity) bool {
	return a.Enrollment == b.Enrollment && a.Token == b.Token
}

// areRivals reports whether two identities are known to be different runs of one edge. Two enrollments of one
// token are too, except in a pair of f62e4ff.
func areRivals(a, b *enroll.Identity) bool {
	oneEdge := sameEnrollment(a, b) || a.Token == b.Token && a.NamesRun() && b.NamesRun()
	return oneEdge && a.Run != b.Run && a.Run != "" && b.Run != ""
}

// claim takes a step of a gateway, and returns the run that holds the enrollment here.
func (c *Control) claim(ctx context.Context, req *enroll.Request) enroll.Run {
	id := &req.Identity
	if !counts(c.edges.Load().View().Get(id.Edge).verify(id)) { // its declaration is refused with the reason
		return ""
	}
	rivals := c.edgeConns.matching(id.Edge, func(other *enroll.Identity) bool { return areRivals(id, other) })
	switch req.Claim {
	case enroll.Probe:
		c.edgeConns.probe(ctx, id.Edge, rivals, req.Waiting)
	case enroll.Evict:
		c.edgeConns.drop(id.Edge, rivals...)
	}
	return c.edgeConns.holder(id, req.Waiting)
}

// holder returns a run that is connected with an enrollment, preferably a rival of id. Without one, a run that
// has just left counts if id is waiting.
func (all *edgeConns) holder(id *enroll.Identity, waiting bool) (run enroll.Run) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.claimed = true
	for conn, other := range all.byEdge[id.Edge] {
		switch rival := areRivals(id, other); {
		case conn.Closed():
			if rival && waiting && run == "" {
				run = other.Run
			}
		case rival:
			return other.Run
		case other.Run == id.Run:
			run = id.Run
		}
	}
	return run
}

// inUse reports whether another live run has the enrollment whose key a request would replace.
func (c *Control) inUse(ctx context.Context, id *enroll.Identity) bool {
	return c.edgeConns.probe(ctx, id.Edge, c.edgeConns.matching(id.Edge, func(other *enroll.Identity) bool {
		return areRivals(id, other) || id.Run == "" && sameEnrollment(id, other)
	}), false)
}

// probe reports whether a live process has one of the connections, and otherwise closes them. An open connection
// alone proves nothing, because its host may have lost power.
func (all *edgeConns) probe(ctx context.Context, edge string, conns []*remoting.Conn, waiting bool) bool {
	calls, cancel := context.WithTimeout(ctx, enroll.ProbeTimeout(waiting))
	defer cancel()
	var responded atomic.Bool
	var probes sync.WaitGroup
	for _, conn := range conns {
		probes.Go(func() {
			// A sidecar accepts an empty announcement, unless it is a deposed master.
			resp, err := conn.Call(calls, protocol.NewRequest(protocol.AnnounceEdge, nil, nil))
			if err == nil && resp.Err() == nil {
				responded.Store(true)
				cancel()
			}
		})
	}
	probes.Wait()
	if !responded.Load() && ctx.Err() == nil {
		all.drop(edge, conns...)
	}
	return responded.Load()
}
