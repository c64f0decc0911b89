package web

import (
	"context"
	"errors"
	"net/http"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/fleet/edgecommands"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// This file has a core's routes of package edgecommands.

const defaultListed = 20

func (d *Door) mountCommands() {
	about := func(f topicHandler) http.HandlerFunc {
		checked := d.aboutTopic(f)
		return func(w http.ResponseWriter, r *http.Request) {
			r.SetPathValue("topic", enroll.CommandTopic)
			checked(w, r)
		}
	}
	d.handle("POST /v1/edges/{edges}/commands", about(d.postCommand))
	d.handle("GET /v1/edges/{edges}/commands", about(d.getCommands))
}

// commandCore returns the brokers of commands, as a session reaches them.
func commandCore(s *session.Session) edgecommands.Core {
	return edgecommands.Core{
		Brokers: func(ctx context.Context) (names []string, err error) {
			route, err := s.Route(ctx, enroll.CommandTopic, session.RouteAge)
			if err != nil {
				return nil, err
			}
			for _, b := range route.Brokers {
				names = append(names, b.Name)
			}
			if names == nil {
				return nil, edgecommands.ErrNoTopic
			}
			return names, nil
		},
		Call: func(ctx context.Context, broker string, req *protocol.Command) (*protocol.Command, error) {
			resp, err := s.CallNamed(ctx, enroll.CommandTopic, broker, req)
			if resp != nil {
				return resp, nil
			}
			return nil, err
		},
	}
}

// notFoundOr gives the errors of package edgecommands their status.
func notFoundOr(err error) error {
	if errors.Is(err, edgecommands.ErrNoTopic) || errors.Is(err, edgecommands.ErrNoEdge) {
		return protocol.Errorf(protocol.TopicNotExist, "%v", err)
	}
	return err
}

func (d *Door) getCommands(w http.ResponseWriter, r *http.Request, c ingest.Client, _ string) error {
	if err := d.ingest.Authenticate(c); err != nil { // the brokers check the rights
		return err
	}
	q, edge := queryOf(r, "count"), r.PathValue("edges")
	count := q.count("count", defaultListed, outcome.MaxListed)
	if cargo.CheckEdge(edge) != nil || edge == outcome.All {
		q.fail("%.64q is not the id of one edge", edge)
	}
	if q.err != nil {
		return q.err
	}
	s, release := d.o.Sessions.Share(c)
	defer release()
	list, err := commandCore(s).Recent(r.Context(), edge, count)
	if list.Edge == "" {
		return notFoundOr(err)
	}
	response := struct {
		outcome.List
		Warning string `json:"warning,omitempty"`
	}{List: list}
	if err != nil {
		response.Warning = "the list may lack commands: " + protocol.AsError(err).Remark
	}
	answer(w, http.StatusOK, response)
	return nil
}
