package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
)

// await follows the sent commands until each has reached the wanted state or never will. It outlasts a fail-over.
func (o *commanding) await(ctx context.Context) (failures error) {
	wanted := outcome.Consumed
	if o.wait == waitStored {
		wanted = outcome.Stored
	}
	lastErr := commandCore(o.client).Await(ctx, o.edges, o.sent, wanted, o.timeout)
	for _, c := range o.sent {
		switch {
		case c.IsOpen(wanted):
			why := cmp.Or(c.Note, "it can still be "+o.wait)
			failures = errors.Join(failures, fmt.Errorf("the command for %s is %s after %s: %s; see 'sluice edge commands %[1]s'", c.Edge, c.State, o.timeout, why))
		case !c.Reached(wanted):
			failures = errors.Join(failures, fmt.Errorf("the command for %s is %s: %s", c.Edge, c.State, c.Note))
		}
	}
	return errors.Join(failures, lastErr)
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
