package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/deadletters"
)

const (
	edgeTimeout     = 20 * time.Second // for all calls of one request
	maxExcerptItems = 50
	maxItemBytes    = 16 << 10 // of JSON
)

// A remoteEdge calls an edge for the user of a request.
type remoteEdge struct {
	fleet.Edge
	request *request
	user    string
	send    fleet.Transport
}

// withEdge returns a handler that calls h with the edge that the parameter id names.
func (c *Console) withEdge(h func(context.Context, *remoteEdge) (any, error)) handler {
	return c.withEdges(func(r *request, table *fleet.Table) (any, error) {
		detail, err := findEdge(r, table)
		if err = cmp.Or(r.require(protocol.InspectEdge, "", ""), err); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), edgeTimeout)
		defer cancel()
		user := cmp.Or(c.userName(r.visitor), r.visitor.Addr.Addr().String())
		return h(ctx, &remoteEdge{Edge: detail.Edge, request: r, user: user, send: fleet.Transport(table.Call).For(r.reader())})
	})
}

// call requires the right for a control route, and calls it. It never passes on the edge's HTTP status, with which
// an edge could make the browser ask for a password.
func (e *remoteEdge) call(ctx context.Context, method, path string, in, out any) error {
	call := fleet.Call{Edge: e.ID, Method: method, Path: path, User: e.user}
	if err := e.request.require(call.Code(), "", ""); err != nil {
		return err
	}
	if err := e.send.Do(ctx, call, in, out); err != nil {
		err = e.Explain(err)
		return &statusError{code: http.StatusBadGateway, text: fmt.Sprintf("%.1000s", err), offline: fleet.IsOffline(err)}
	}
	return nil
}

func showLiveEdge(ctx context.Context, e *remoteEdge) (any, error) {
	var report struct {
		EdgeStatus
		DeadLetters struct {
			Upstreams Excerpt[deadletters.UpstreamStatus] `json:"upstreams"`
		} `json:"dead_letters"`
	}
	if err := e.call(ctx, http.MethodGet, "/v1/status", nil, &report); err != nil {
		return nil, err
	}
	live := LiveEdge{EdgeStatus: report.EdgeStatus, MayManage: e.request.may(protocol.ManageEdge, "", "")}
	live.Status = shorten(live.Status)
	live.explain()
	letters, err := e.deadLetters(ctx, report.DeadLetters.Upstreams.Items)
	live.DeadLetters = letters
	if err != nil {
		live.DeadLettersError = err.Error()
	}
	return live, nil
}

// deadLetters lists the refused letters first. It spares the link the delayed messages, and each state whose letters
// would not be shown. The total is valid after an error too.
func (e *remoteEdge) deadLetters(ctx context.Context, upstreams []deadletters.UpstreamStatus) (all Excerpt[deadletters.Letter], _ error) {
	counts := map[deadletters.State]int{}
	for _, u := range upstreams {
		counts[deadletters.Refused] += u.Refused
		counts[deadletters.Replaying] += u.Replaying
		counts[deadletters.Held] += u.Held
		all.Total += u.Refused + u.Replaying + u.Held
	}
	for _, state := range []deadletters.State{deadletters.Refused, deadletters.Replaying, deadletters.Held} {
		free := maxExcerptItems - len(all.Items)
		if counts[state] == 0 || free == 0 {
			continue
		}
		var some Excerpt[deadletters.Letter]
		if err := e.call(ctx, http.MethodPost, "/v1/dlq/list", deadletters.Selection{State: state}, &some); err != nil {
			return all, err
		}
		all.Items = append(all.Items, some.Items[:min(free, len(some.Items))]...)
		all.Total += some.Total - counts[state] // the list is newer than the status
	}
	return all, nil
}

// replayAtEdge reads the body before it uses the broker, so that a slow client cannot delay a role change.
func (c *Console) replayAtEdge(r *request) (any, error) {
	selection, err := readSelection(r.Body)
	if err != nil {
		return nil, err
	}
	return c.withEdge(func(ctx context.Context, e *remoteEdge) (any, error) {
		var replayed []skipped
		err := e.call(ctx, http.MethodPost, "/v1/dlq/replay", deadletters.Selection{IDs: selection.IDs}, &replayed)
		return Changed{len(replayed)}, err
	})(r)
}

func dismissAtEdge(ctx context.Context, e *remoteEdge) (any, error) {
	var response struct {
		Dismissed []skipped `json:"dismissed"`
	}
	err := e.call(ctx, http.MethodPost, monitor.DismissRoute, nil, &response)
	return Changed{len(response.Dismissed)}, err
}

// skipped is a JSON value that is only counted. It takes no memory.
type skipped struct{}

func (*skipped) UnmarshalJSON([]byte) error { return nil }

// UnmarshalJSON reads an edge's array. Decoding all of it could take a hundred times the size of its JSON.
func (x *Excerpt[T]) UnmarshalJSON(text []byte) error {
	var all []skipped
	var first [maxExcerptItems]json.RawMessage
	err := cmp.Or(json.Unmarshal(text, &all), json.Unmarshal(text, &first))
	*x = Excerpt[T]{Total: len(all)}
	for _, raw := range first {
		var item *T
		valid := len(raw) <= maxItemBytes && json.Unmarshal(raw, &item) == nil
		if valid && item != nil {
			x.Items = append(x.Items, *item)
		}
	}
	return err
}
