package main

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/protocol/signature"
)

func newEdgeToken(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Print a token with which edges join",
		Long: `Print a secret token for 'sluice join'. It has the core's addresses and its authority's fingerprint.
Run this on a core host, with the core's configuration; the core need not be running.

A topic may end with *, and {edge} in it stands for the edge's id. A token with --id replaces an edge that has that id;
the command warns if that edge is connected.`,
		Example: "  sluice edge token -c core.yaml --id plant-7\n  sluice edge token -c core.yaml --uses 500 --expires 720h --topics 'readings,logs-*'",
		Args:    cobra.NoArgs,
	}
	loader, asJSON := addConfigFlags(cmd, s), addJSONFlag(cmd)
	var claims enroll.Claims
	var lifetime time.Duration
	cmd.Flags().StringVar(&claims.Edge, "id", "", "the `ID` that the edge gets; default: any that is free")
	cmd.Flags().IntVar(&claims.Uses, "uses", 1, "how many hosts may join with it")
	durationVar(cmd, &lifetime, "expires", 24*time.Hour, "how long hosts may join with it")
	cmd.Flags().StringSliceVar(&claims.Send, "topics", []string{"*"}, "the `TOPICS` that the edges may send to")
	cmd.Flags().StringSliceVar(&claims.Receive, "receive", []string{enroll.CommandTopic, enroll.CommandsOf + "{edge}"}, "the `TOPICS` that their downlinks may read")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case claims.Uses < 1 || lifetime <= 0:
			return usagef("--uses and --expires must be positive")
		case cmd.Flags().Changed("id") && claims.Edge == "":
			return usagef("--id is empty")
		case len(claims.Send) == 0:
			return usagef("--topics is empty")
		}
		c, authority, err := loadAuthority(loader())
		if err != nil {
			return err
		}
		if claims.Addresses = c.Gateway.Addresses(); len(claims.Addresses) == 0 {
			return usagef("the configuration has no gateway.advertise, the address at which edges reach the core")
		}
		claims.Expires = time.Now().Add(lifetime).Unix()
		token, err := authority.NewToken(claims)
		if err != nil {
			return usageError{err}
		}
		if claims.Edge != "" && isConnected(cmd.Context(), node.ContactOf(c), claims.Edge) {
			cmd.PrintErrf("warning: edge %s is connected; a host that joins with this token replaces it, and the connected one is evicted\n", claims.Edge)
		}
		return printOutcome(cmd, *asJSON, struct {
			Token   string    `json:"token"`
			Expires time.Time `json:"expires"`
		}{token.Text(), time.Unix(claims.Expires, 0).UTC()}, "%s", token.Text())
	}
	return cmd
}

// isConnected reports whether an edge is live. It is false if the core does not say so at once.
func isConnected(ctx context.Context, core node.Contact, edge string) bool {
	c, err := client.New(client.Options{
		NameServers: core.NameServers, Network: core.TLS.Network(nil), Signer: signature.NewSigner(core.Admin), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return false
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	running.Go(func() { _ = c.Run(ctx) })
	standing, _ := askStanding(ctx, c, enroll.AdmissionRequest{Edge: edge})
	return standing.Live
}

// loadAuthority returns a core's configuration and its authority.
func loadAuthority(loader configs.Loader) (*configs.Config, *enroll.Authority, error) {
	if loader.File = cmp.Or(loader.File, loader.Variable(configs.FileVariable)); loader.File == "" && exists(defaultConfigFile) {
		loader.File = defaultConfigFile
	}
	loader.Outside = true
	c, err := loader.Load()
	if err != nil {
		return nil, nil, usageError{err}
	}
	if c.Gateway.Authority == "" {
		return nil, nil, usagef("the configuration has no gateway.authority; give -c the file that 'sluice init' has written")
	}
	authority, err := node.LoadAuthority(c.Gateway.Authority)
	return c, authority, err
}
