package main

import (
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

func newReplica(s streams) *cobra.Command {
	cmd := group("replica", "Show replication state, and promote or resynchronize a slave",
		"  sluice replica status\n  sluice replica promote")
	cmd.AddCommand(newReplicaStatus(), newReplicaPromote(s), newReplicaResync(s))
	return cmd
}

func newReplicaStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show this node's role, its lag and the in-sync set",
		Example: "  sluice replica status\n  sluice replica status --json | jq .lag_bytes",
		Args:    cobra.NoArgs,
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := callReplica(cmd, ctl, http.MethodGet, replica.StatusRoute)
		if err != nil {
			return err
		}
		return printText(cmd, *asJSON, s, renderReplica)
	}
	return cmd
}

func newReplicaPromote(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Make this slave the master of its group",
		Long: `Make this slave the master of its group. A master that is reachable hands over and becomes a slave, and no
message is lost. The command waits up to 5 s for the new master to accept messages, and prints its status.

With the roles master and slave: if the master is not reachable, make sure that it is stopped. The command fails if
the slave was not in sync at its last contact, if another slave has a longer log or still reaches the master, or if
enough replicas are silent to have committed without it. --force skips these checks. It is needed with ack: async, with
min_in_sync: 1 if the slave has restarted since it last saw the master, and for a former master unless all replicas
respond. The new role survives restarts, until the configured role changes.

With the role auto: the controllers replace a failed master by themselves, so use this command to move the master.
It needs a majority of the controllers, and a slave in the in-sync set. --force elects one outside that set,
but only while the group has no master.`,
		Example: "  sluice replica promote\n  sluice replica promote --force   # accept the loss of what only the old master has",
		Args:    cobra.NoArgs,
	}
	ctl, asJSON, user := addControlFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	force := cmd.Flags().Bool("force", false, "promote even if this slave may lack acknowledged messages")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		route := replica.PromoteRoute
		if *force {
			if err := user.confirm("Force this slave to become the master? Acknowledged messages that it lacks will be lost."); err != nil {
				return err
			}
			route += "?force=true"
		}
		s, err := callReplica(cmd, ctl, http.MethodPost, route)
		if err != nil {
			return err
		}
		return printText(cmd, *asJSON, awaitService(cmd, ctl, s), renderReplica)
	}
	return cmd
}

// awaitService gives a new master a few seconds to begin serving, and returns its latest status. A master
// that needs more slaves keeps waiting, and its status then says so.
func awaitService(cmd *cobra.Command, ctl *controlFlags, s *replica.Status) *replica.Status {
	const polls, pause = 50, 100 * time.Millisecond
	for i := 0; i < polls && s.State == replica.Waiting; i++ {
		wake.Sleep(cmd.Context(), pause)
		next, err := callReplica(cmd, ctl, http.MethodGet, replica.StatusRoute)
		if err != nil {
			break // the promotion itself has succeeded
		}
		s = next
	}
	return s
}

func newReplicaResync(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resync",
		Short: "Discard this slave's store and copy the master's",
		Long: `Discard this slave's messages and state, and copy the master's. This cannot be undone: messages that only this
node has are lost. To save them first, stop the process and run 'sluice spool export'. Without a reachable
master nothing is discarded. The command returns once the copy has begun; 'sluice replica status' shows its progress.
Without a terminal, --yes is required.`,
		Example: "  sluice replica resync --yes",
		Args:    cobra.NoArgs,
	}
	ctl, asJSON, user := addControlFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if user.missing() {
			return usagef("this permanently discards the slave's store, including messages that the master lacks, which cannot be counted; check 'sluice replica status', then add --yes")
		}
		if err := user.confirm("Permanently discard this slave's store, including messages that the master lacks?"); err != nil {
			return err
		}
		s, err := callReplica(cmd, ctl, http.MethodPost, replica.ResyncRoute)
		if err != nil {
			return err
		}
		return printText(cmd, *asJSON, s, renderReplica)
	}
	return cmd
}

// callReplica calls one of the replica's control routes. The error is safe to print.
func callReplica(cmd *cobra.Command, ctl *controlFlags, method, route string) (*replica.Status, error) {
	const absent = "the process replicates no store; set broker.replication.role or sidecar.replication.role and restart it"
	return callRole[replica.Status](cmd.Context(), ctl, method, route, absent)
}
