// Package commands is the core's side of commands. It creates their topic, subscribes edges from their first join on,
// checks their replies, and tells senders what has become of each command. It derives that from the topic, the offsets
// of the edges' downlinks and the ranges that those report.
package commands

import (
	"context"
	"encoding/json"
	"log/slog"
	"path"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

const topic = enroll.CommandTopic

// A Service serves one master. All exported fields are required. It is safe for concurrent use.
type Service struct {
	Broker string
	Spool  *spool.Spool
	Topics *topics.Table
	Missed *missed.Table
	Edges  *fleet.Table
	Access *access.Control
	Logger *slog.Logger

	unclaimed unclaimed
}

// Serve handles protocol.ListCommands.
func (s *Service) Serve(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var q outcome.Query
	named, _ := req.Fields.Get(fleet.FieldTopic) // the user's rights were checked for it
	if err := json.Unmarshal(req.Body, &q); err != nil || string(named) != topic {
		return nil, protocol.Errorf(protocol.InvalidParameter, "want the topic %s and a query in JSON", topic)
	}
	lists, err := s.List(ctx, q, s.Access.MayRead(c, req, named) == nil)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(lists)
	return protocol.NewResponse(protocol.Success, "", nil, body), err
}

// List answers a query.
func (s *Service) List(ctx context.Context, q outcome.Query, withBodies bool) (lists []outcome.List, err error) {
	for _, r := range s.receivers() {
		tag := r.id
		matched, _ := path.Match(q.Edges, r.id)
		if q.Edges == outcome.All {
			matched, tag = true, outcome.All
		}
		if !matched || q.Edges != r.id && s.Access.Revoked(r.id) {
			continue
		}
		list := outcome.List{Edge: r.id, Obstacle: s.obstacle(r, tag), Unconfirmed: r.unconfirmed(), Deleted: r.deleted}
		if at, sent := q.Sent[r.id]; sent && at.Broker == s.Broker {
			list.Commands, err = s.lookUp(r, tag, at)
		} else if q.Edges == r.id && q.Recent > 0 {
			list.Commands, list.Truncated, err = s.recent(r, min(q.Recent, outcome.MaxListed), withBodies)
		}
		if err != nil {
			return nil, err
		}
		lists = append(lists, list)
	}
	// A state that was told should outlast a crash. It is true even if the disk or a slave is too slow for that.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = s.Missed.Sync(ctx)
	return lists, nil
}

func (s *Service) queues(topic string) (all []*spool.Queue) {
	if t, ok := s.Topics.Get(topic); ok {
		for id := range max(t.ReadQueueNums, t.WriteQueueNums) {
			all = append(all, s.Spool.Queue(topic, id))
		}
	}
	return all
}
