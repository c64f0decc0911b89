package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// FieldPing in a keep-alive asks the broker to ping the connection at an interval of that many seconds, or with 0 to
// stop. A ping is an empty one-way heartbeat. A broker that knows the field repeats it in its response.
const FieldPing = "SLUICE_PING"

// FieldWait in the response to OpenLanding spares a sidecar the upload of a batch that the broker would reject for
// errcode.ShortOfSpace. Its value is the remark of that rejection.
const FieldWait = "SLUICE_WAIT"

// FieldStop in a keep-alive announces that the edge is about to close the connection in a clean shutdown.
const FieldStop = "SLUICE_STOP"

// The header fields of requests 7304 to 7306.
const (
	FieldTopic = "topic" // of a report: a topic that the edge may send to
	FieldAfter = "after" // of a list request: the last id of the previous page
	FieldEdge  = "edge"  // of a forget request
)

// pageEdges bounds a page to about 500 KB.
const pageEdges = 1000

// A Page is the response to a list request.
type Page struct {
	Edges []Edge `json:"edges"`
	More  bool   `json:"more"`
}

// Forgotten is the response to a forget request.
type Forgotten struct {
	Found bool `json:"found"`
}

// PageAfter returns the page of a sorted list that follows the id after.
func PageAfter(edges []Edge, after string) Page {
	first, found := slices.BinarySearchFunc(edges, after, func(e Edge, id string) int { return strings.Compare(e.ID, id) })
	if found {
		first++
	}
	end := min(first+pageEdges, len(edges))
	return Page{Edges: edges[first:end], More: end < len(edges)}
}

// Select returns the edges whose ids are in the body of a list request, or all if that is empty. It reuses edges.
func Select(edges []Edge, body []byte) []Edge {
	ids := strings.Fields(string(body))
	slices.Sort(ids)
	return slices.DeleteFunc(edges, func(e Edge) bool {
		_, wanted := slices.BinarySearch(ids, e.ID)
		return !wanted && len(ids) > 0
	})
}

// ErrUnsupported means that a server is Apache's broker or a sidecar.
var ErrUnsupported = errors.New("it keeps no list of edges")

// A Caller sends a request to one broker or edge and returns its response, whatever the code.
type Caller func(ctx context.Context, req *protocol.Command) (*protocol.Command, error)

// List fetches all edges of the broker.
func (call Caller) List(ctx context.Context) ([]Edge, error) { return call.ListSome(ctx, nil) }

// ListSome fetches the broker's edges with some ids, or all without ids.
func (call Caller) ListSome(ctx context.Context, ids []string) ([]Edge, error) {
	var edges []Edge
	for after := ""; ; {
		var page Page
		req := protocol.NewRequest(protocol.ListEdges, nil, []byte(strings.Join(ids, " ")))
		req.AddField(FieldAfter, after)
		if err := call.Decode(ctx, req, &page); err != nil {
			return nil, err
		}
		if edges = append(edges, page.Edges...); !page.More {
			return edges, nil
		}
		if len(page.Edges) == 0 || edges[len(edges)-1].ID <= after || len(edges) > 10*MaxEdges {
			return nil, errors.New("the broker's list of edges does not end")
		}
		after = edges[len(edges)-1].ID
	}
}

// Forget removes an edge from the broker's list.
func (call Caller) Forget(ctx context.Context, id string) (found bool, err error) {
	var result Forgotten
	err = call.decode(ctx, protocol.ForgetEdge, FieldEdge, id, &result)
	return result.Found, err
}

// Rollouts fetches the broker's roll-outs. The digest may be empty; see FieldDigest.
func (call Caller) Rollouts(ctx context.Context, digest string) (list RolloutList, err error) {
	err = call.decode(ctx, protocol.ListRollouts, FieldDigest, digest, &list)
	return list, err
}

// StartRollout starts a roll-out at the broker, and returns it with its version.
func (call Caller) StartRollout(ctx context.Context, r Rollout) (started Rollout, err error) {
	body, err := json.Marshal(r)
	if err == nil {
		err = call.Decode(ctx, protocol.NewRequest(protocol.StartRollout, nil, body), &started)
	}
	return started, err
}

func (call Caller) decode(ctx context.Context, code protocol.RequestCode, field, value string, body any) error {
	req := protocol.NewRequest(code, nil, nil)
	req.AddField(field, value)
	return call.Decode(ctx, req, body)
}

// Decode sends a request that only Sluice knows, and decodes the JSON of its response into body.
func (call Caller) Decode(ctx context.Context, req *protocol.Command, body any) error {
	text, err := call.bodyOf(ctx, req)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, body); err != nil {
		return fmt.Errorf("cannot decode the response to %v: %w", req.RequestCode(), err)
	}
	return nil
}

func (call Caller) bodyOf(ctx context.Context, req *protocol.Command) ([]byte, error) {
	resp, err := call(ctx, req)
	switch {
	case err != nil:
		return nil, err
	case resp.ResponseCode() == protocol.RequestCodeNotSupported || resp.Language == protocol.LanguageJava:
		return nil, ErrUnsupported
	}
	return resp.Body, resp.Err()
}
