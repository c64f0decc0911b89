package broker

import (
	"context"
	"encoding/json"
	"sync"
	"weak"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/remoting"
)

// announcements lets the clones of an edge find each other. It serves request 7308 (docs/contributing/fleet-protocol.md,
// "Edge reports") from memory. The zero value is ready, and safe for concurrent use.
type announcements struct {
	edges *fleet.Table // gets the lineages of enrolled edges; may be nil

	mu   sync.Mutex
	last map[string]announcement // by edge id
}

type announcement struct {
	token string
	conn  weak.Pointer[remoting.Conn] // an edge that has left must not keep its buffers
}

// announce passes an announcement on to the edge's previous announcer, and responds with that one's token.
func (a *announcements) announce(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	edge, _ := req.Fields.Get(fleet.FieldEdge)
	if err := cargo.CheckEdge(string(edge)); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if len(req.Body) != identity.TokenBytes {
		return nil, protocol.Errorf(protocol.InvalidParameter, "an announcement has %d bytes", identity.TokenBytes)
	}
	a.recordLineage(c, req)
	token := string(req.Body)
	previous := a.swap(hostID(c, string(edge)), announcement{token, weak.Make(c)})
	if other := previous.conn.Value(); other != nil && other != c {
		_ = other.OneWay(protocol.NewRequest(protocol.AnnounceEdge, nil, []byte(token))) // or it learns from its next response
	}
	if access.EdgeOf(c) != nil && previous.conn != weak.Make(c) { // that host may have been evicted; lineages show copies that take turns
		previous.token = ""
	}
	return protocol.NewResponse(protocol.Success, "", nil, []byte(previous.token)), nil
}

func (a *announcements) recordLineage(c *remoting.Conn, req *protocol.Command) {
	var lineage identity.Lineage
	text, _ := req.Fields.Get(fleet.FieldLineage)
	if id := access.EdgeOf(c); id != nil && a.edges != nil && json.Unmarshal(text, &lineage) == nil && lineage.Starts > 0 {
		a.edges.Announce(id.Edge, id.Enrollment, lineage, edgePeer(c, req))
	}
}

// swap stores the announcement of an edge and returns the one before. A full table forgets any other edge.
func (a *announcements) swap(edge string, next announcement) announcement {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last == nil {
		a.last = map[string]announcement{}
	}
	previous, known := a.last[edge]
	if !known && len(a.last) >= fleet.MaxEdges {
		for other := range a.last {
			delete(a.last, other)
			break
		}
	}
	a.last[edge] = next
	return previous
}
