package clusteradmin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol"
)

// A ResetRequest describes an offset reset.
type ResetRequest struct {
	Group string
	Topic string // empty for all topics of the group, except its retry topics
	Queue protocol.Opt[int32]
	To    timespan.Position
}

// A Move is the reset of one queue.
type Move struct {
	Topic    string `json:"topic"`
	Broker   string `json:"broker"`
	Queue    int32  `json:"queue"`
	Old      *int64 `json:"old_offset"` // nil if the group has none
	New      int64  `json:"new_offset"`
	Skipped  int64  `json:"skipped"`  // unconsumed messages that the group will not get
	Repeated int64  `json:"repeated"` // consumed messages that it will get again
	Applied  bool   `json:"applied"`
}

// A Reset is a planned offset reset.
type Reset struct {
	request ResetRequest
	brokers []*brokerReset
}

// A brokerReset is one broker's part of a Reset.
type brokerReset struct {
	server
	online     bool
	serverSide bool // the broker sets offsets itself; before RocketMQ 5 it asks the members to move
	moves      []Move
	rejection  error // why the request is wrong for this broker; then no broker is changed
}

// PlanReset computes the new offsets, and changes nothing. The plan is nil if there is nothing to apply.
func (a *Admin) PlanReset(ctx context.Context, request ResetRequest) (*Reset, error) {
	all, unreachable := a.snapshots(ctx)
	if found, err := withGroup(all, request.Group, unreachable); len(found) == 0 {
		return nil, err
	}
	brokers, err := collect(all, func(b *snapshot) (*brokerReset, error) {
		part, err := b.planReset(ctx, request)
		return part, b.failed(err)
	})
	for _, b := range brokers {
		if b.rejection != nil {
			return nil, b.failed(b.rejection)
		}
	}
	plan := &Reset{request, brokers}
	if err = errors.Join(unreachable, err); len(plan.Moves()) > 0 {
		return plan, err
	}
	switch {
	case err != nil:
		return nil, err
	case request.Queue.Present:
		return nil, fmt.Errorf("no broker has queue %d of topic %q", request.Queue.Value, request.Topic)
	case request.Topic != "":
		return nil, fmt.Errorf("topic %q does not exist", request.Topic)
	}
	return nil, fmt.Errorf("group %q has not consumed any topic; name one", request.Group)
}

func (b *snapshot) planReset(ctx context.Context, request ResetRequest) (*brokerReset, error) {
	online, err := b.consumers(ctx, request.Group)
	if err != nil {
		return nil, err
	}
	part := &brokerReset{server: b.server, online: len(online.ConnectionSet) > 0}
	topics := []string{request.Topic}
	if request.Topic == "" {
		topics = b.consumedTopics(request.Group, online)
	}
	for _, topic := range topics {
		queues, err := b.lag(ctx, request.Group, topic)
		if err == nil {
			err = part.addMoves(ctx, request, queues)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(part.moves) == 0 {
		return part, nil
	}
	if !b.has(request.Group) {
		return nil, fmt.Errorf("group %q does not exist on this broker; create it there first", request.Group)
	}
	if part.serverSide, err = b.resetsOffsets(ctx); err != nil {
		return nil, err
	}
	switch {
	case online.MessageModel == protocol.Broadcasting:
		part.rejection = fmt.Errorf("cannot reset group %q: it broadcasts, so each member keeps its own offsets", request.Group)
	case part.online && !part.serverSide && (request.To.Kind == timespan.AtOffset || request.Queue.Present):
		part.rejection = errors.New("this broker moves running consumers only to a time, and in all queues; stop them first")
	}
	return part, nil
}

func (r *brokerReset) addMoves(ctx context.Context, request ResetRequest, queues []QueueLag) error {
	for _, q := range queues {
		if request.Queue.Or(q.Queue) != q.Queue {
			continue
		}
		offset, err := r.offsetOf(ctx, request.To, q)
		if err != nil {
			return err
		}
		if offset < q.Min || offset > q.Max {
			r.rejection = fmt.Errorf("offset %d is outside queue %d of %s, which reaches from %d to %d", offset, q.Queue, q.Topic, q.Min, q.Max)
		}
		next := q.Max - q.Lag
		r.moves = append(r.moves, Move{
			Topic: q.Topic, Broker: q.Broker, Queue: q.Queue, Old: q.Committed, New: offset,
			Skipped: max(offset-next, 0), Repeated: max(next-offset, 0),
		})
	}
	return nil
}

// resetsOffsets reports whether the broker has useServerSideResetOffset. Without it, a reset request
// ignores its queue and offset.
func (s server) resetsOffsets(ctx context.Context) (bool, error) {
	resp, err := s.call(ctx, protocol.GetBrokerConfig, nil, nil)
	if err != nil {
		return false, err
	}
	config, err := protocol.ParseJavaProperties(resp.Body)
	return config["useServerSideResetOffset"] == "true", err
}

// Moves returns the planned moves by broker, topic and queue.
func (r *Reset) Moves() []Move {
	var moves []Move
	for _, b := range r.brokers {
		moves = append(moves, b.moves...)
	}
	return moves
}

// Online reports whether the group had running members when the plan was made.
func (r *Reset) Online() bool {
	return slices.ContainsFunc(r.brokers, func(b *brokerReset) bool { return b.online })
}

// Apply sets the planned offsets, and marks their moves as applied.
func (r *Reset) Apply(ctx context.Context) error {
	_, err := collect(r.brokers, func(b *brokerReset) (struct{}, error) {
		return struct{}{}, b.failed(b.apply(ctx, r.request))
	})
	return err
}

func (r *brokerReset) apply(ctx context.Context, request ResetRequest) error {
	for i := range r.moves {
		m := &r.moves[i]
		header := protocol.ResetOffsetRequest{Group: request.Group, Topic: m.Topic, Timestamp: resetTimestamp(request.To), IsForce: true}
		var err error
		switch {
		case r.serverSide:
			header.QueueID, header.Offset = protocol.Some(m.Queue), protocol.Some(m.New)
			err = r.do(ctx, protocol.InvokeBrokerToResetOffset, &header)
		case !r.online:
			err = r.commit(ctx, request.Group, m.Topic, m.Queue, m.New)
		case i == 0 || r.moves[i-1].Topic != m.Topic: // one request moves all queues of the topic
			err = r.do(ctx, protocol.InvokeBrokerToResetOffset, &header)
		}
		if err != nil {
			return fmt.Errorf("cannot reset queue %d of %s: %w", m.Queue, m.Topic, err)
		}
		m.Applied = true
	}
	return nil
}
