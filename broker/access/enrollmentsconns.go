package access

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// probeTimeout is how long a connection may take to show that its process is alive. An edge that starts after a
// power cut waits this long.
const probeTimeout = 5 * time.Second

// edgeConns are the open connections of enrolled edges. The zero value is ready.
type edgeConns struct {
	mu     sync.Mutex // held while a connection is compared with the table, so that none escapes a change
	byEdge map[string]map[*remoting.Conn]*enroll.Identity
}

// EdgeOf returns the identity of an enrolled edge's connection, and nil for any other.
func EdgeOf(conn *remoting.Conn) *enroll.Identity {
	if g, ok := conn.Guard().(*guard); ok {
		return g.edge.Load()
	}
	return nil
}

// connectEdge notes a connection until it ends, unless its certificate does not count.
func (c *Control) connectEdge(conn *remoting.Conn, id *enroll.Identity) error {
	all := &c.edgeConns
	all.mu.Lock()
	defer all.mu.Unlock()
	if verdict := c.edges.Load().View().Get(id.Edge).verify(id); !counts(verdict) {
		c.clones.note(id.Edge, verdict)
		return verdict
	}
	if all.byEdge == nil {
		all.byEdge = map[string]map[*remoting.Conn]*enroll.Identity{}
	}
	if all.byEdge[id.Edge] == nil {
		all.byEdge[id.Edge] = map[*remoting.Conn]*enroll.Identity{}
	}
	all.byEdge[id.Edge][conn] = id
	context.AfterFunc(conn.Context(), func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.byEdge[id.Edge], conn)
		if len(all.byEdge[id.Edge]) == 0 {
			delete(all.byEdge, id.Edge)
		}
	})
	return nil
}

// matching returns the connections of an edge whose identity matches.
func (all *edgeConns) matching(edge string, matches func(*enroll.Identity) bool) (conns []*remoting.Conn) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for conn, id := range all.byEdge[edge] {
		if matches(id) {
			conns = append(conns, conn)
		}
	}
	return conns
}

// disconnect closes the connections of an edge whose certificates count no longer.
func (c *Control) disconnect(edge string) {
	row := c.edges.Load().View().Get(edge)
	for _, conn := range c.edgeConns.matching(edge, func(id *enroll.Identity) bool { return !counts(row.verify(id)) }) {
		conn.Close()
	}
}

// useEdges puts a table into force.
func (c *Control) useEdges(table *edgeTable) {
	c.edges.Store(table)
	c.digest.notify()
	for edge := range table.View().All() {
		c.disconnect(edge)
	}
}

// inUse reports whether a live process has a connection with a key. An open connection alone proves nothing,
// because its host may have lost power.
func (c *Control) inUse(ctx context.Context, edge string, key enroll.Fingerprint) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var responded atomic.Bool
	var probes sync.WaitGroup
	for _, conn := range c.edgeConns.matching(edge, func(id *enroll.Identity) bool { return id.Key == key }) {
		probes.Go(func() {
			// A sidecar ignores an empty announcement, but responds to it.
			if _, err := conn.Call(ctx, protocol.NewRequest(protocol.AnnounceEdge, nil, nil)); err == nil {
				responded.Store(true)
				cancel()
			}
		})
	}
	probes.Wait()
	return responded.Load()
}
