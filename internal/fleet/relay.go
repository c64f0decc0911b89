package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// probeTimeout is how long an edge has to show that a connection which looks open still works.
const probeTimeout = 5 * time.Second

// Call is the Transport of a master. It uses one of the edge's connections, or else asks the other masters.
// The caller has checked the user's right.
func (t *Table) Call(ctx context.Context, c Call) (Response, error) {
	r, err := t.callConnected(ctx, c)
	if r.Status == statusOffline && !c.Relayed {
		r, err = t.callThroughPeers(ctx, c, r)
	}
	if c.Needs() == Manage && r.Status != statusOffline {
		t.recordCall(&c, r.Status, err)
	}
	return r, err
}

func (t *Table) callConnected(ctx context.Context, c Call) (Response, error) {
	conn := t.probe(ctx, c.Edge)
	if conn == nil {
		return Refusal(statusOffline, "edge %.64s is offline", c.Edge), nil
	}
	r, err := conn.Send(ctx, c)
	if err != nil {
		err = fmt.Errorf("no result from edge %s, which may have executed the call: %w", c.Edge, err)
	}
	return r, err
}

// probe returns the first connection on which an edge responds to an empty call. Without that check, a change could
// wait in a dead link, and take effect long after its command has failed. The list of edges follows the result.
func (t *Table) probe(ctx context.Context, edge string) Caller {
	began := time.Since(t.opened)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn Caller
		err  error
	}
	conns := t.connections(edge)
	results := make(chan result, len(conns))
	for _, conn := range conns {
		go func() { results <- result{conn, conn.Probe(ctx)} }()
	}
	for range conns {
		r := <-results
		if r.err == nil {
			t.KeepAlive(edge, Peer{})
			return r.conn
		}
	}
	if len(conns) > 0 && ctx.Err() == nil && time.Since(t.opened)-began >= probeTimeout {
		t.noteUnanswered(edge, began)
	}
	return nil
}

func (t *Table) connections(edge string) []Caller {
	if t.o.Access == nil {
		return nil
	}
	return t.o.Access.Connections(edge)
}

// callThroughPeers tries the other masters in turn, so that at most one passes the call on.
func (t *Table) callThroughPeers(ctx context.Context, c Call, offline Response) (Response, error) {
	peers, failure := t.peers(ctx)
	c.Relayed = true
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		if err := peers[name].Probe(ctx); err != nil {
			if !errors.Is(err, ErrUnsupported) {
				failure = cmp.Or(failure, fmt.Errorf("broker %s: %w", name, err))
			}
			continue
		}
		if r, err := peers[name].Send(ctx, c); r.Status != statusOffline {
			return r, err
		}
	}
	if failure != nil {
		return Refusal(statusOffline, "edge %.64s is offline, or connected to a master that cannot be asked (%v)", c.Edge, failure), nil
	}
	return offline, nil
}

// Probe returns nil if a master or an edge is there to take calls. After an error, the caller may safely try another.
func (call Caller) Probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := call.bodyOf(ctx, protocol.NewRequest(protocol.InspectEdge, nil, nil))
	return err
}

func (t *Table) peers(ctx context.Context) (map[string]Caller, error) {
	if t.o.Peers == nil {
		return map[string]Caller{}, nil
	}
	return t.o.Peers(ctx)
}
