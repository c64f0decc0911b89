package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// await follows the sent commands until each has reached the wanted state or never will. It outlasts a fail-over.
func (o *commanding) await(ctx context.Context) (failures error) {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	var lastErr error
	for slices.ContainsFunc(o.sent, o.isOpen) && limited.Err() == nil {
		wake.Sleep(limited, min(20*time.Millisecond+time.Since(began)/4, time.Second))
		lastErr = o.refresh(ctx)
	}
	for _, c := range o.sent {
		switch {
		case o.isOpen(c):
			why := cmp.Or(c.Note, "it can still be "+o.wait)
			failures = errors.Join(failures, fmt.Errorf("the command for %s is %s after %s: %s; see 'sluice edge commands %[1]s'", c.Edge, c.State, o.timeout, why))
		case !o.hasArrived(c):
			failures = errors.Join(failures, fmt.Errorf("the command for %s is %s: %s", c.Edge, c.State, c.Note))
		}
	}
	return errors.Join(failures, lastErr)
}

func (o *commanding) hasArrived(c sentCommand) bool {
	return c.State == outcome.Consumed || c.State == outcome.Stored && o.wait == waitStored
}

func (o *commanding) isOpen(c sentCommand) bool { return !o.hasArrived(c) && !c.State.Final() }

// refresh updates the open commands at the broker of the first one.
func (o *commanding) refresh(ctx context.Context) error {
	broker := o.sent[slices.IndexFunc(o.sent, o.isOpen)].Broker
	q, open := outcome.Query{Edges: o.edges, Sent: map[string]outcome.Place{}}, map[string]*sentCommand{}
	for i, c := range o.sent {
		if o.isOpen(c) && c.Broker == broker {
			q.Sent[c.Edge], open[c.Edge] = c.Place, &o.sent[i]
		}
	}
	lists, err := queryCommands(ctx, o.client, broker, q)
	for _, l := range lists {
		switch c := open[l.Edge]; {
		case c == nil:
		case len(l.Commands) == 0 || cmp.Or(l.Commands[0].ID, c.ID) != c.ID:
			c.State, c.Note = outcome.Unknown, "the core does not have it any more"
		case l.Commands[0].State == outcome.Waiting && l.Obstacle != "":
			c.State, c.Note = outcome.Waiting, "the edge "+l.Obstacle
		default:
			c.State, c.Note = l.Commands[0].State, l.Commands[0].Note
		}
	}
	return err
}

// An edgeReply is the first reply from one edge.
type edgeReply struct {
	Edge  string `json:"edge"`
	Reply string `json:"reply"`
}

// request sends each edge a request of its own, because a request has only one reply.
func (o *commanding) request(ctx context.Context, edges []string) error {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	replies, failures := make([]edgeReply, len(edges)), make([]error, len(edges))
	var requests sync.WaitGroup
	for i, edge := range edges {
		requests.Go(func() {
			reply, err := o.producer.Request(ctx, o.message(edge))
			switch {
			case err == nil:
				replies[i] = edgeReply{edge, string(reply.Body)}
			case errors.Is(ctx.Err(), context.DeadlineExceeded):
				failures[i] = fmt.Errorf("no reply from %s within %s; see 'sluice edge commands %[1]s'", edge, o.timeout)
			default:
				failures[i] = fmt.Errorf("no reply from %s: %w", edge, err)
			}
		})
	}
	requests.Wait()
	o.replies = slices.DeleteFunc(replies, func(r edgeReply) bool { return r.Edge == "" })
	return errors.Join(failures...)
}

func printReplies(w io.Writer, all []edgeReply) (err error) {
	for _, r := range all {
		err = errors.Join(err, printLine(w, "%s: %s", r.Edge, printable(r.Reply)))
	}
	return err
}
