package main

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol/signature"
)

func newEdgeToken(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Print a token with which edges join",
		Long: `Print a secret token for 'sluice join'. It has the core's addresses and its authority's fingerprint.
Run this on a core host, with the core's configuration; the core need not be running.

A topic may end with *, and {edge} in it stands for the edge's id. A token with --id replaces the host that has that id.
The id keeps its rights, except for a --send or --consume that you give. The command warns if that changes them, or if the
host is connected. 'sluice edge update' changes the rights after the join.`,
		Example: "  sluice edge token -c core.yaml --id plant-7\n  sluice edge token -c core.yaml --uses 500 --expires 720h --send 'readings,logs-*'",
		Args:    cobra.NoArgs,
	}
	loader, asJSON := addConfigFlags(cmd, s), addJSONFlag(cmd)
	var claims enroll.Claims
	var lifetime time.Duration
	cmd.Flags().StringVar(&claims.Edge, "id", "", "the `ID` that the edge gets; default: any that is free")
	cmd.Flags().IntVar(&claims.Uses, "uses", 1, "how many hosts may join with it")
	durationVar(cmd, &lifetime, "expires", 24*time.Hour, "how long hosts may join with it")
	cmd.Flags().StringSliceVar(&claims.Send, "send", enroll.DefaultSend(), "the `TOPICS` that the edges may send to")
	cmd.Flags().StringSliceVar(&claims.Receive, "consume", enroll.DefaultReceive(), "the `TOPICS` that their downlinks may consume")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case claims.Uses < 1 || lifetime <= 0:
			return usagef("--uses and --expires must be positive")
		case cmd.Flags().Changed("id") && claims.Edge == "":
			return usagef("--id is empty")
		case len(claims.Send) == 0:
			return usagef("--send is empty")
		}
		c, authority, err := loadAuthority(loader())
		if err != nil {
			return err
		}
		if claims.Addresses = c.Gateway.Addresses(); len(claims.Addresses) == 0 {
			return usagef("the configuration has no gateway.advertise, the address at which edges reach the core")
		}
		claims.Expires = time.Now().Add(lifetime).Unix()
		claims.SendGiven, claims.ReceiveGiven = cmd.Flags().Changed("send"), cmd.Flags().Changed("consume")
		token, err := authority.NewToken(claims)
		if err != nil {
			return usageError{err}
		}
		core, err := newLocator(&controlFlags{cmd: cmd}, nil).askProcess(cmd.Context())
		if err != nil || !sameFile(core.File, loader().File) { // a running process knows its own addresses best
			core = node.ContactOf(c)
		}
		if announceToken(cmd, core, token) != nil {
			warnOfUnannouncedToken(cmd, token)
		}
		return printOutcome(cmd, *asJSON, struct {
			Token   string    `json:"token"`
			Expires time.Time `json:"expires"`
		}{token.Text(), time.Unix(claims.Expires, 0).UTC()}, "%s", token.Text())
	}
	return cmd
}

// warnOfUnannouncedToken prints what the core might have warned of.
func warnOfUnannouncedToken(cmd *cobra.Command, token *enroll.Token) {
	cmd.PrintErrln("warning: cannot reach the core, so 'sluice audit' may show only the joins with this token, and not who has made it")
	if token.Edge != "" && (token.SendGiven || token.ReceiveGiven) {
		cmd.PrintErrf("warning: cannot ask the core whether edge %s exists; if it does, the topics that you have given replace its own\n", token.Edge)
	}
	if token.ReceiveGiven {
		cmd.PrintErrln("warning: cannot ask the core whether other edges may send to the topics of --consume. If those have commands, " +
			"see 'sluice edge list --rights', and exclude them with: sluice edge update ID --send '*,!TOPIC'")
	}
}

// announceToken has the core record a new token, and prints what a join with it would mean for its id and for other
// edges. It fails unless the core responds at once.
func announceToken(cmd *cobra.Command, core node.Contact, token *enroll.Token) error {
	c, err := client.New(client.Options{
		NameServers: core.NameServers, Network: core.TLS.Network(nil), Signer: signature.NewSigner(core.Admin), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
	defer cancel()
	running.Go(func() { _ = c.Run(ctx) })
	preview := enroll.Update{
		Edges: []string{cmp.Or(token.Edge, enroll.AnyEdge)}, Send: token.Send, Receive: token.Receive, Keeps: new(token.Keeps()), Preview: true,
		Token: &enroll.TokenSummary{ID: token.ID(), Uses: token.Uses, Expires: token.Expires},
	}
	var standing enroll.Standing
	var asking sync.WaitGroup // either request may use up the time
	if token.Edge != "" {
		asking.Go(func() { standing, _ = askStanding(ctx, c, enroll.AdmissionRequest{Edge: token.Edge}) })
	}
	_, err = updateEdges(ctx, c, &preview, cmd.ErrOrStderr())
	asking.Wait()
	if standing.Live {
		cmd.PrintErrf("warning: edge %s is connected; a host that joins with this token replaces it, and the core then refuses the connected one\n", token.Edge)
	}
	return err
}

// loadAuthority returns a core's configuration and its authority.
func loadAuthority(loader configs.Loader) (*configs.Config, *enroll.Authority, error) {
	loader.File = cmp.Or(loader.File, loader.Variable(configs.FileVariable), fileInWorkingDir())
	loader.Outside = true
	c, err := loader.Load()
	if err != nil {
		return nil, nil, usageError{err}
	}
	if c.Gateway.Authority == "" {
		return nil, nil, usagef("this command needs the core's gateway.authority; give -c the file that 'sluice init' has written")
	}
	authority, err := certs.LoadAuthority(c.Gateway.Authority)
	return c, authority, err
}
