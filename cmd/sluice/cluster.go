package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

func newCluster(s streams) *cobra.Command {
	cmd := group("cluster", "Show the brokers of a cluster, and retire a broker group", "  sluice cluster list")
	cmd.AddCommand(newClusterList(s), newClusterForget(s))
	return cmd
}

func newClusterList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the brokers with their roles, rates, disk use and replication state",
		Long: `List the brokers that are registered with the name server. IN/S and OUT/S are the messages stored and
delivered per second. The exit code is 1 if a broker does not respond or a broker name has no master.`,
		Example: "  sluice cluster list\n  sluice cluster list -n 10.0.0.11:9876 --json",
		Args:    cobra.NoArgs,
	}
	r, asJSON := addReachFlags(cmd, s), addJSONFlag(cmd)
	cluster := cmd.Flags().String("cluster", "", "list only the cluster `NAME`")
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, _ []string) error {
		brokers, err := clusteradmin.Brokers(ctx, c, *cluster)
		if len(brokers) == 0 {
			return err
		}
		return errors.Join(err, printAs(cmd, *asJSON, brokers, renderClusterBrokers))
	})
	return cmd
}

func renderClusterBrokers(w io.Writer, brokers []clusteradmin.Broker) error {
	rows := [][]any{{"CLUSTER", "BROKER", "ID", "ROLE", "ADDRESS", "VERSION", "IN/S", "OUT/S", "DISK", "REPLICATION"}}
	for _, b := range brokers {
		row := []any{b.Cluster, b.Name, b.ID, b.Role, b.Address}
		if b.Error != "" {
			state := "unreachable"
			if b.Denied {
				state = "access denied"
			}
			rows = append(rows, append(row, state, "-", "-", "-", "-"))
			continue
		}
		rows = append(rows, append(row, b.Version, fmt.Sprintf("%.1f", b.InRate), fmt.Sprintf("%.1f", b.OutRate),
			fmt.Sprintf("%.0f%%", 100*b.DiskUsed), replicationCell(b.Replication)))
	}
	return table(w, rows)
}

func replicationCell(r *clusteradmin.Replication) string {
	switch {
	case r == nil:
		return "-"
	case r.InSyncReplicas != nil:
		return fmt.Sprintf("%s, %d in sync", r.State, *r.InSyncReplicas)
	case r.InSync == nil:
		return fmt.Sprintf("%d bytes behind", *r.LagBytes)
	case *r.InSync:
		return r.State + ", in sync"
	}
	return fmt.Sprintf("%s, not in sync, %d bytes behind", r.State, *r.LagBytes)
}
