package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

const copyAuthority = "If the core has more hosts, copy %s to each."

func newAuthority(s streams) *cobra.Command {
	cmd := group("authority", "Replace the certificate authority of a core", "  sluice authority rotate -c core.yaml\n  sluice authority retire -c core.yaml")
	cmd.AddCommand(newAuthorityRotate(s), newAuthorityRetire(s))
	return cmd
}

func newAuthorityRotate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "Begin to use a new authority",
		Long: `Replace the key in the file of gateway.authority. Edges move to the new authority when they next connect, also after
months, until you retire the former one. Tokens that were made before stop working, and the core cannot list or admit
the hosts that have yet to join with them.
The credentials files of applications work until you retire it; update them with "sluice user create --out".`,
		Example: "  sluice authority rotate -c core.yaml",
		Args:    cobra.NoArgs,
	}
	loader, asJSON := addConfigFlags(cmd, s), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, authority, err := loadAuthority(loader())
		if err == nil {
			authority, err = authority.Rotate()
		}
		if err != nil {
			return err
		}
		return saveAuthority(cmd, *asJSON, c, authority, "rotated. "+copyAuthority+" Update applications' credentials files with 'sluice user create --out'. Then run 'sluice authority retire'. "+
			"Hosts that have not joined yet need new tokens: the core can neither list nor admit them with earlier ones.")
	}
	return cmd
}

func newAuthorityRetire(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retire",
		Short: "Stop trusting the former authorities",
		Long: `Remove the former authorities from the file of gateway.authority. This fails while a running host of the core lacks
the rotated file, or an edge has not moved to the current authority: wait for that edge, or revoke it.
Credentials files from before the rotation stop working, which is not checked.`,
		Example: "  sluice authority retire -c core.yaml",
		Args:    cobra.NoArgs,
	}
	r, asJSON := addReachFlags(cmd, s), addJSONFlag(cmd)
	force := cmd.Flags().Bool("force", false, "do not ask the core; edges that have not moved must join again")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, authority, err := loadAuthority(configs.Loader{File: r.local.process.file(), Environ: s.environ})
		if err != nil {
			return err
		}
		if len(authority.Trusted()) == 1 {
			return fmt.Errorf("%s has no former authority; run 'sluice authority rotate' first", c.Gateway.Authority)
		}
		if !*force {
			err := r.with(cmd, func(ctx context.Context, c *client.Client) error {
				return cmp.Or(checkHostsMoved(ctx, c, authority, r.timeout), checkEdgesMoved(ctx, c, authority))
			})
			if err != nil {
				return err
			}
		}
		return saveAuthority(cmd, *asJSON, c, authority.Retire(), "retired. "+copyAuthority)
	}
	return cmd
}

// checkHostsMoved returns an error if a running name server or broker has not got the rotated file. After the
// retirement, the core's other hosts would no longer trust it.
func checkHostsMoved(ctx context.Context, c *client.Client, authority *enroll.Authority, timeout time.Duration) error {
	cluster, err := admin.Cluster(ctx, c)
	if err != nil {
		return err
	}
	servers := c.NameServers()
	for _, broker := range cluster.BrokerAddrTable {
		servers = slices.AppendSeq(servers, maps.Values(broker.BrokerAddrs))
	}
	outdated := slices.DeleteFunc(servers, func(address string) bool {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return !keepsFormerAuthority(ctx, address, authority)
	})
	if len(outdated) == 0 {
		return nil
	}
	slices.Sort(outdated)
	return fmt.Errorf("servers that still have a former authority: %s; copy the file of gateway.authority to their hosts first", strings.Join(outdated, ", "))
}

// keepsFormerAuthority reports whether a server shows a former authority until ctx ends. It may be about to read a new file.
// One that is down names the cause when it returns.
func keepsFormerAuthority(ctx context.Context, address string, authority *enroll.Authority) (former bool) {
	for {
		shown, err := certs.HasFormerAuthority(ctx, sockets.OrSystem(nil), address, authority)
		if err != nil {
			return former
		}
		former = shown
		if !former || !wake.Sleep(ctx, 100*time.Millisecond) {
			return former
		}
	}
}

func checkEdgesMoved(ctx context.Context, c *client.Client, authority *enroll.Authority) error {
	var worst enroll.Outdated
	err := askMasters(ctx, c, protocol.ListOutdatedEdges, []byte(authority.Fingerprint()), func(o enroll.Outdated) {
		if o.Count > worst.Count {
			worst = o
		}
	})
	if err == nil && worst.Count > 0 {
		err = fmt.Errorf("edges that still have a former authority: %d (%s); wait until they connect, revoke them, or lock them out with --force",
			worst.Count, strings.Join(worst.Edges, ", "))
	}
	return err
}

func saveAuthority(cmd *cobra.Command, asJSON bool, c *configs.Config, authority *enroll.Authority, outcome string) error {
	if err := replaceFile(c.Gateway.Authority, authority.PEM()); err != nil {
		return fmt.Errorf("cannot save the authority: %w", err)
	}
	return printOutcome(cmd, asJSON, struct {
		File    string               `json:"file"`
		Trusted []enroll.Fingerprint `json:"trusted"`
	}{c.Gateway.Authority, authority.Trusted()}, outcome, c.Gateway.Authority)
}
