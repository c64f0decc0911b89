package access

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/remoting"
)

// edgeConns are the connections of enrolled edges, until reconnectGrace after their end. The zero value is ready.
type edgeConns struct {
	mu     sync.Mutex // held while a connection is compared with the table, so that none escapes a change
	byEdge map[string]map[*remoting.Conn]*enroll.Identity
	// claimed means that gateways have dead runs removed here, which they do not at a name server.
	claimed bool
}

// EdgeOf returns the identity of an enrolled edge's connection, and nil for any other.
func EdgeOf(conn *remoting.Conn) *enroll.Identity {
	if g, ok := conn.Guard().(*guard); ok {
		return g.edge.Load()
	}
	return nil
}

// connectEdge notes a connection unless its certificate does not count, or another run was first at a master.
func (c *Control) connectEdge(conn *remoting.Conn, id *enroll.Identity) error {
	all := &c.edgeConns
	all.mu.Lock()
	defer all.mu.Unlock()
	if verdict := c.edges.Load().View().Get(id.Edge).verify(id); !counts(verdict) {
		return verdict
	}
	for other, its := range all.byEdge[id.Edge] {
		if areRivals(id, its) && !other.Closed() && all.claimed && !c.edges.Load().readOnly {
			return errContested
		}
	}
	if all.byEdge == nil {
		all.byEdge = map[string]map[*remoting.Conn]*enroll.Identity{}
	}
	if all.byEdge[id.Edge] == nil {
		all.byEdge[id.Edge] = map[*remoting.Conn]*enroll.Identity{}
	}
	all.byEdge[id.Edge][conn] = id
	context.AfterFunc(conn.Context(), func() {
		time.AfterFunc(reconnectGrace, func() { all.drop(id.Edge, conn) })
	})
	return nil
}

// drop closes and forgets connections of an edge.
func (all *edgeConns) drop(edge string, conns ...*remoting.Conn) {
	all.mu.Lock()
	for _, conn := range conns {
		delete(all.byEdge[edge], conn)
	}
	if len(all.byEdge[edge]) == 0 {
		delete(all.byEdge, edge)
	}
	all.mu.Unlock()
	for _, conn := range conns {
		conn.Close()
	}
}

// matching returns the open connections of an edge whose identity matches.
func (all *edgeConns) matching(edge string, matches func(*enroll.Identity) bool) (conns []*remoting.Conn) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for conn, id := range all.byEdge[edge] {
		if matches(id) && !conn.Closed() {
			conns = append(conns, conn)
		}
	}
	return conns
}

// disconnect closes the connections of an edge whose certificates count no longer.
func (c *Control) disconnect(edge string) {
	row := c.edges.Load().View().Get(edge)
	c.edgeConns.drop(edge, c.edgeConns.matching(edge, func(id *enroll.Identity) bool { return !counts(row.verify(id)) })...)
}

// useEdges puts a table into force.
func (c *Control) useEdges(table *edgeTable) {
	c.edges.Store(table)
	c.digest.notify()
	for edge := range table.View().All() {
		c.disconnect(edge)
	}
}
