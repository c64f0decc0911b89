package access

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// reconnectGrace is how long a closed connection keeps out a copy that is waiting, so that a reload does not let it in.
const reconnectGrace = 2 * time.Second

// maxProbes bounds the probes of one claim. A connection can arrive during a probe, even from a host that has lost
// power, if a gateway has been slow with its handshake.
const maxProbes = 3

// errContested is no refusal, because the other run has not been probed. The edge's next attempt does that.
var errContested = errors.New("another run of this edge has a connection")

func sameEnrollment(a, b *enroll.Identity) bool {
	return a.Enrollment == b.Enrollment && a.Token == b.Token
}

// areRivals reports whether two identities are known to be different runs of one edge. Two enrollments of one
// token are too.
func areRivals(a, b *enroll.Identity) bool {
	return a.Token == b.Token && a.Run != b.Run && a.Run != "" && b.Run != ""
}

// claim takes a step of a gateway, and returns the run that holds the enrollment here.
func (c *Control) claim(ctx context.Context, req *enroll.Request) (enroll.Run, error) {
	id := &req.Identity
	if !counts(c.edges.Load().View().Get(id.Edge).verify(id)) { // its declaration is refused with the reason
		return "", nil
	}
	switch req.Claim {
	case enroll.Probe:
		return c.edgeConns.liveHolder(ctx, id, req.Waiting)
	case enroll.Evict:
		_, rivals := c.edgeConns.holder(id, req.Waiting)
		c.edgeConns.drop(id.Edge, rivals...)
	}
	run, _ := c.edgeConns.holder(id, req.Waiting)
	return run, nil
}

// liveHolder is holder, but names a connected rival only if it has responded, because the gateway then refuses id as a clone.
func (all *edgeConns) liveHolder(ctx context.Context, id *enroll.Identity, waiting bool) (enroll.Run, error) {
	for range maxProbes {
		run, rivals := all.holder(id, waiting)
		if len(rivals) == 0 {
			return run, nil
		}
		live, err := all.probe(ctx, id.Edge, rivals, waiting)
		if err != nil {
			return "", err
		}
		if live {
			return run, nil
		}
	}
	return "", errContested
}

// holder returns a run that is connected with an enrollment, preferably a rival of id, and the open connections of
// all rivals. Without a connected run, one that has just left counts if id is waiting.
func (all *edgeConns) holder(id *enroll.Identity, waiting bool) (run enroll.Run, rivals []*remoting.Conn) {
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
			run, rivals = other.Run, append(rivals, conn)
		case other.Run == id.Run && len(rivals) == 0:
			run = id.Run
		}
	}
	return run, rivals
}

// inUse reports whether another live run has the enrollment whose key a request would replace.
func (c *Control) inUse(ctx context.Context, id *enroll.Identity) (bool, error) {
	return c.edgeConns.probe(ctx, id.Edge, c.edgeConns.matching(id.Edge, func(other *enroll.Identity) bool {
		return areRivals(id, other) || id.Run == "" && sameEnrollment(id, other)
	}), false)
}

// probe reports whether a live process has one of the connections, and otherwise closes them. An open connection
// alone proves nothing, because its host may have lost power. If ctx ends first, as it does when this master
// stops or is deposed, probe returns an error, and the caller must draw no conclusion.
func (all *edgeConns) probe(ctx context.Context, edge string, conns []*remoting.Conn, waiting bool) (bool, error) {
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
	if responded.Load() {
		return true, nil
	}
	if ctx.Err() != nil {
		return false, fmt.Errorf("cannot tell whether edge %s is connected: %w", edge, context.Cause(ctx))
	}
	all.drop(edge, conns...)
	return false, nil
}
