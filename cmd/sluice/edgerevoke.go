package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/remoting"
)

func newEdgeRevoke(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke ID|TOKEN",
		Short: "Lock out an edge that has joined, or end a token",
		Long: `Close an edge's connections, and reject its certificate from now on. Its messages wait in its spool until it
is admitted or joins again. For a token, no more hosts can join with it, and those that have joined stay.

The command names the servers that have stored the revocation. Gateways pass it on to brokers that are away or
are added later.`,
		Example: "  sluice edge revoke plant-7 -c core.yaml",
		Args:    cobra.ExactArgs(1),
	}
	r, asJSON, yes := addReachFlags(cmd, s), addJSONFlag(cmd), addYesFlag(cmd, s)
	force := cmd.Flags().Bool("force", false, "also revoke the hosts with this id that the core does not know, as after its restore from a backup")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		revocation, name, err := revocationOf(args[0])
		if err != nil {
			return usageError{err}
		}
		if *force {
			revocation.Before = time.Now().UnixMilli()
		}
		if err := yes.confirm("Revoke " + name + "?"); err != nil {
			return err
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			stored, err := revokeEverywhere(ctx, c, revocation)
			switch {
			case err != nil && len(stored) == 0:
				return err
			case len(stored) == 0:
				return fmt.Errorf("%s has not joined this core; if the core was restored, add --force; for an edge with a password, use 'sluice user delete'", name)
			}
			cmd.PrintErrf("The revocation is stored at %s. Gateways pass it on to any other broker.\n", strings.Join(stored, ", "))
			if err != nil {
				cmd.PrintErrf("Not reached: %v\n", err)
			}
			if revocation.Edge != "" && err == nil {
				if err := retireIfForgotten(ctx, c, revocation.Edge, yes); err != nil {
					cmd.PrintErrf("If the edge is retired, run 'sluice edge forget' to end its consumer groups: %v\n", err)
				}
			}
			return printOutcome(cmd, *asJSON, revocation, "revoked %s", name)
		})
	}
	return cmd
}

// retireIfForgotten forgets a revoked edge again if no master lists it, which ends its consumer groups.
func retireIfForgotten(ctx context.Context, c *client.Client, id string, user *confirmer) error {
	listed := false
	_, err := eachFleet(ctx, c, &where{}, func(broker fleet.Caller) error {
		edges, err := broker.ListSome(ctx, []string{id})
		listed = listed || slices.ContainsFunc(edges, func(e fleet.Edge) bool { return e.ID == id })
		return err
	})
	if listed || err != nil {
		return err
	}
	if !user.yes { // the revocation itself destroys nothing, and must not wait for this
		if lost := countUnfetched(ctx, c, &where{}, []string{id}); !lost.isNone() {
			return errors.New(lost.String())
		}
	}
	_, err = eachFleet(ctx, c, &where{}, func(broker fleet.Caller) error {
		_, err := broker.Forget(ctx, id)
		return err
	})
	return err
}

// revokeEverywhere returns the name servers and masters that have stored a revocation, and the failures of masters.
func revokeEverywhere(ctx context.Context, c *client.Client, r enroll.Revocation) (stored []string, err error) {
	body, _ := json.Marshal(r) // strings cannot fail
	revokeAt := func(addr string) error {
		call := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
			ctx, cancel := context.WithTimeout(ctx, remoting.DefaultCallTimeout) // leaves time for the other servers
			defer cancel()
			return c.Call(ctx, addr, req)
		})
		var result enroll.Revoked
		if err := call.Decode(ctx, protocol.NewRequest(protocol.RevokeEdge, nil, body), &result); err != nil && !errors.Is(err, fleet.ErrUnsupported) {
			return fmt.Errorf("broker %s: %w", addr, err)
		}
		if result.Found {
			stored = append(stored, addr)
		}
		return nil
	}
	for _, addr := range c.NameServers() {
		_ = revokeAt(addr) // one that shares a process with a slave cannot store it
	}
	err = new(where).each(ctx, c, revokeAt)
	return stored, err
}

// revocationOf reads an edge id or a token. name does not reveal the token.
func revocationOf(text string) (r enroll.Revocation, name string, err error) {
	if !enroll.IsToken(strings.TrimSpace(text)) {
		return enroll.Revocation{Edge: text}, "edge " + text, cargo.CheckEdge(text)
	}
	token, err := enroll.ParseToken(text)
	if err != nil {
		return r, "", err
	}
	return enroll.Revocation{Token: token.ID()}, "the token", nil
}

// askMasters sends a request to each master that has a table of enrollments.
func askMasters[T any](ctx context.Context, c *client.Client, code protocol.RequestCode, body []byte, responded func(T)) error {
	_, err := eachFleet(ctx, c, &where{}, func(call fleet.Caller) error {
		var result T
		err := call.Decode(ctx, protocol.NewRequest(code, nil, body), &result)
		if err == nil {
			responded(result)
		}
		return err
	})
	if errors.Is(err, errNoFleet) {
		return errors.New("the name server knows no master that edges can join")
	}
	return err
}
