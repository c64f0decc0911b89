// Package edgecommands is the sender's side of commands: it finds the edges that can take one, and follows what becomes of it.
// 'sluice edge send' and a core's HTTP API share it, and differ only in how they reach the brokers.
package edgecommands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

var (
	// ErrNoTopic is the error for a core without the topic of commands.
	ErrNoTopic = errors.New("the core has no topic commands; it gets one when an edge joins that may consume it, or with 'sluice topic create commands'")
	// ErrNoEdge is wrapped by the error for an id or a pattern that matches no edge.
	ErrNoEdge = errors.New("knows no edge")
)

// A Core is the brokers that have the topic of commands, as one user reaches them.
type Core struct {
	// Brokers returns their names in order, with those that are away. It fails if there are none.
	Brokers func(context.Context) ([]string, error)
	// Call sends a request to the master of a broker. It returns an error only if there is no response.
	Call func(ctx context.Context, broker string, req *protocol.Command) (*protocol.Command, error)
}

// query asks the master of a broker. It fails if no edge matches.
func (c Core) query(ctx context.Context, broker string, q outcome.Query) (lists []outcome.List, err error) {
	body, _ := json.Marshal(q) // it has only strings and numbers
	req := protocol.NewRequest(protocol.ListCommands, nil, body)
	req.AddField(fleet.FieldTopic, enroll.CommandTopic)
	err = fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return c.Call(ctx, broker, req)
	}).Decode(ctx, req, &lists)
	switch {
	case errors.Is(err, fleet.ErrUnsupported):
		return nil, fmt.Errorf("broker %s does not follow commands: it is Apache's or a sidecar; use 'sluice send commands --tag ID'", broker)
	case err == nil && len(lists) == 0:
		return nil, fmt.Errorf("broker %s %w %q; see 'sluice edge list', or try again in a minute if that broker is new", broker, ErrNoEdge, q.Edges)
	}
	return lists, err
}

// Receivers returns the edges that match an id, a pattern or outcome.All, as the broker that gets new commands knows them.
// Those with an obstacle cannot take a command.
func (c Core) Receivers(ctx context.Context, edges string) (broker string, _ []outcome.List, _ error) {
	brokers, err := c.Brokers(ctx)
	if err != nil {
		return "", nil, err
	}
	lists, err := c.query(ctx, brokers[0], outcome.Query{Edges: edges})
	return brokers[0], lists, err
}

// Recent returns an edge's last commands at the brokers that respond, and the errors of the others.
func (c Core) Recent(ctx context.Context, edge string, count int) (all outcome.List, failures error) {
	brokers, failures := c.Brokers(ctx)
	for _, broker := range brokers {
		lists, err := c.query(ctx, broker, outcome.Query{Edges: edge, Recent: count})
		switch {
		case err != nil:
			failures = errors.Join(failures, err)
		case all.Edge == "":
			all = lists[0]
		default:
			all.Deleted, all.Commands = all.Deleted+lists[0].Deleted, append(all.Commands, lists[0].Commands...)
			all.Truncated = all.Truncated || lists[0].Truncated || len(all.Commands) > count
			slices.SortStableFunc(all.Commands, func(a, b outcome.Command) int { return a.Sent.Compare(b.Sent) })
		}
	}
	all.Commands = append([]outcome.Command{}, all.Commands[max(len(all.Commands)-count, 0):]...)
	return all, failures
}

// Sent is a command for one edge.
type Sent struct {
	Edge string `json:"edge"`
	outcome.Command
}

// Reached reports whether a command has got as far as outcome.Stored or outcome.Consumed.
func (s *Sent) Reached(wanted outcome.State) bool {
	return s.State == outcome.Consumed || s.State == wanted
}

// IsOpen reports whether a command has yet to reach a state, and still can.
func (s *Sent) IsOpen(wanted outcome.State) bool { return !s.Reached(wanted) && !s.State.Final() }

// Await updates the commands that were sent to some edges until none is open, and once more at the end of the timeout.
// It outlasts a fail-over, and returns the error of the last update.
func (c Core) Await(ctx context.Context, edges string, sent []Sent, wanted outcome.State, timeout time.Duration) (err error) {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for over := false; !over; over = limited.Err() != nil {
		open := slices.IndexFunc(sent, func(s Sent) bool { return s.IsOpen(wanted) })
		if open < 0 {
			break
		}
		wake.Sleep(limited, min(20*time.Millisecond+time.Since(began)/4, time.Second))
		err = c.update(ctx, sent[open].Broker, edges, sent, wanted)
	}
	return err
}

// update asks one broker for the states of its open commands.
func (c Core) update(ctx context.Context, broker, edges string, sent []Sent, wanted outcome.State) error {
	q, open := outcome.Query{Edges: edges, Sent: map[string]outcome.Place{}}, map[string]*Sent{}
	for i := range sent {
		if s := &sent[i]; s.IsOpen(wanted) && s.Broker == broker {
			q.Sent[s.Edge], open[s.Edge] = s.Place, s
		}
	}
	lists, err := c.query(ctx, broker, q)
	for _, l := range lists {
		switch s := open[l.Edge]; {
		case s == nil:
		case len(l.Commands) == 0 || cmp.Or(l.Commands[0].ID, s.ID) != s.ID:
			s.State, s.Note = outcome.Unknown, "the core does not have it any more"
		case l.Commands[0].State == outcome.Waiting && l.Obstacle != "":
			s.State, s.Note = outcome.Waiting, "the edge "+l.Obstacle
		default:
			s.State, s.Note = l.Commands[0].State, l.Commands[0].Note
		}
	}
	return err
}
