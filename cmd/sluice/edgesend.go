package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/edgecommands"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	waitStored, waitConsumed, waitReply = "stored", "consumed", "reply"

	maxCommandBytes = 4 << 20
)

// A commanding is one run of 'edge send'.
type commanding struct {
	edges, wait  string
	body         []byte
	ttl, timeout time.Duration

	client   *client.Client
	producer *client.Producer
	sent     []edgecommands.Sent
	replies  []edgeReply
}

func newEdgeSend(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "send ID|PATTERN|all BODY|-",
		Short: "Send a command to edges, and wait for what becomes of it",
		Long: `Send a command to the local topic commands of an edge, of the edges that match a pattern, or of all. With - as the
body, all of stdin is one command. The command waits at the core while an edge is offline, and each edge gets its commands
in the order in which they were sent. Nothing is sent to an unknown id, or to an edge that has no downlink for it;
the exit code is then 1, except that all only warns of such edges.

With --wait, the exit code is 0 only if each edge has stored the command, has consumed it, or has replied.
After --timeout the command can still arrive, unless --ttl has ended; one that waits for a reply expires then.
'sluice edge commands' shows its state later.`,
		Example: `  sluice edge send shop-1 'close till 3' --wait consumed
  sluice edge send 'shop-*' reboot --ttl 10m
  sluice edge send all - < prices.json
  sluice edge send shop-1 'valve 3?' --wait reply --timeout 5s`,
		Args: cobra.ExactArgs(2),
	}
	o, r, asJSON := new(commanding), addReachFlags(cmd, s), addJSONFlag(cmd)
	requestTimeout := r.timeout
	r.timeout = 30 * time.Second
	cmd.Flag("timeout").Usage, cmd.Flag("timeout").DefValue = "time limit of --wait", r.timeout.String()
	cmd.Flags().StringVar(&o.wait, "wait", "", "wait for this at each edge: `stored|consumed|reply`")
	durationVar(cmd, &o.ttl, "ttl", 0, "time after which no consumer gets the command; 0 means no limit")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.parse(args[0], args[1], s.in); err != nil {
			return err
		}
		o.timeout = r.timeout
		if r.timeout > 0 {
			r.timeout = requestTimeout
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			o.client = c
			err := o.run(ctx, cmd.ErrOrStderr())
			if len(o.replies) > 0 {
				return errors.Join(printAs(cmd, *asJSON, o.replies, printReplies), err)
			}
			if len(o.sent) == 0 {
				return err
			}
			r.established = true
			return errors.Join(printAs(cmd, *asJSON, o.sent, printSentCommands), err)
		})
	}
	return cmd
}

func (o *commanding) parse(edges, body string, stdin io.Reader) (err error) {
	if _, err := path.Match(edges, ""); err != nil {
		return usagef("invalid pattern %q: %v", edges, err)
	}
	if !slices.Contains([]string{"", waitStored, waitConsumed, waitReply}, o.wait) {
		return usagef("--wait: %q is not stored, consumed or reply", o.wait)
	}
	if o.ttl < 0 {
		return usagef("--ttl must not be negative")
	}
	o.edges, o.body = edges, []byte(body)
	if body == "-" {
		o.body, err = io.ReadAll(io.LimitReader(stdin, maxCommandBytes+1))
	}
	if err == nil && (len(o.body) == 0 || len(o.body) > maxCommandBytes) {
		return usagef("a command has 1 to %d bytes", maxCommandBytes)
	}
	return err
}

func (o *commanding) run(ctx context.Context, warn io.Writer) (err error) {
	edges, leftOut := o.receivers(ctx, warn)
	if len(edges) == 0 {
		return errors.Join(leftOut, errors.New("nothing was sent"))
	}
	// One queue for all commands keeps those for an edge in order with those for all.
	firstQueue := client.SelectorFunc(func(*client.Message, []client.Queue) int { return 0 })
	o.producer, err = client.NewProducer(o.client, client.ProducerOptions{Group: "sluice-cli", Selector: firstQueue})
	if err != nil {
		return err
	}
	if o.wait == waitReply {
		return errors.Join(leftOut, o.request(ctx, edges))
	}
	err = o.send(ctx, edges)
	if err == nil && o.wait != "" {
		err = o.await(ctx)
	}
	return errors.Join(leftOut, err)
}

// receivers returns the edges that can take the command, and an error for the others that the user has named.
func (o *commanding) receivers(ctx context.Context, warn io.Writer) (edges []string, err error) {
	_, lists, err := commandCore(o.client).Receivers(ctx, o.edges)
	for _, l := range lists {
		switch {
		case l.Obstacle == "":
			edges = append(edges, l.Edge)
			if l.Unconfirmed && o.wait == "" {
				_ = printLine(warn, "warning: edge %s has yet to ask for commands, so it may have no downlink for them", l.Edge)
			}
		case o.edges == outcome.All:
			_ = printLine(warn, "warning: edge %s %s", l.Edge, l.Obstacle)
		default:
			err = errors.Join(err, fmt.Errorf("edge %s %s", l.Edge, l.Obstacle))
		}
	}
	return edges, err
}

func (o *commanding) message(tag string) *message.Message {
	m := outcome.NewMessage(tag, o.body, o.ttl)
	m.Topic = enroll.CommandTopic
	return &m
}

// send stores one message for all, or else one for each edge.
func (o *commanding) send(ctx context.Context, edges []string) error {
	var last outcome.Command
	for _, edge := range edges {
		tag := edge
		if o.edges == outcome.All {
			tag = outcome.All
		}
		if tag != last.To {
			r, err := o.producer.Send(ctx, o.message(tag))
			if err == nil && r.Status != client.SendOK {
				err = fmt.Errorf("%s: it is stored, but a failure of the broker can lose it", r.Status)
			}
			if err != nil {
				return fmt.Errorf("stopped at the command for %s: %w", tag, err)
			}
			at := outcome.Place{Broker: r.Queue.BrokerName, Queue: r.Queue.QueueID, Offset: r.QueueOffset}
			last = outcome.Command{ID: r.MessageID, State: outcome.Waiting, To: tag, Place: at}
		}
		o.sent = append(o.sent, edgecommands.Sent{Edge: edge, Command: last})
	}
	return nil
}

func printSentCommands(w io.Writer, all []edgecommands.Sent) (err error) {
	for _, c := range all {
		err = errors.Join(err, printLine(w, "%s: %s %s", c.Edge, c.State, c.ID))
	}
	return err
}
