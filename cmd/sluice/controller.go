package main

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
)

func newController(s streams) *cobra.Command {
	cmd := group("controller", "Initialize, show and repair the controllers, which elect masters",
		"  sluice controller init\n  sluice controller status")
	cmd.AddCommand(newControllerInit(), newControllerStatus(), newControllerReplace(s))
	return cmd
}

func newControllerInit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Form a new cluster of the controllers in controller.peers",
		Long: `Form a new cluster of the controllers in controller.peers. Run it once, on any of them, when all are running.
It changes nothing if a cluster exists. A declared cluster, and a controller without peers, initialize themselves.`,
		Example: "  sluice controller init",
		Args:    cobra.NoArgs,
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return changeControllers(cmd, ctl, *asJSON, controller.InitRoute)
	}
	return cmd
}

func newControllerStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the voters, and each group's master and in-sync set",
		Long: `Show this controller's view of the voters, and of each group's master and in-sync set.

The exit code is 1 if there is no Raft leader, a voter is missing or needs repair, or a group has
running replicas but no master.`,
		Example: "  sluice controller status\n  sluice controller status --json | jq .leader",
		Args:    cobra.NoArgs,
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := callController(cmd, ctl, http.MethodGet, controller.StatusRoute)
		if err != nil {
			return err
		}
		err = printText(cmd, *asJSON, s, renderController)
		verdict, reason, _ := monitor.ControllerProblems(s).Summarize()
		if err == nil && storestatus.Verdict(verdict) != storestatus.OK {
			return fmt.Errorf("%s: %s", verdict, printable(reason))
		}
		return err
	}
	return cmd
}

func newControllerReplace(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace ID [HOST:PORT]",
		Short: "Replace a lost voter with a new controller that has the same ID",
		Long: `Give the vote of a controller that has lost its state to the one that now runs with the same controller.id.
Start that one first, and run this command on any controller. A majority of the voters must be running.

A declared cluster does this by itself.

Add the peer address if it is not yet in controller.peers. Then correct that key and
replication.controllers on all hosts. A voter that has moved with its state needs only that correction.`,
		Example: "  sluice controller replace c3\n  sluice controller replace c3 10.0.0.7:9879",
		Args:    cobra.RangeArgs(1, 2),
	}
	ctl, asJSON, user := addControlFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{"id": args[:1], "address": args[1:]}
		for _, address := range args[1:] {
			if _, _, err := net.SplitHostPort(address); err != nil {
				return usagef("%q is not a peer address such as 10.0.0.7:9879", address)
			}
		}
		if err := user.confirm(fmt.Sprintf("Replace voter %s in the controller cluster?", strings.Join(args, " at "))); err != nil {
			return err
		}
		return changeControllers(cmd, ctl, *asJSON, controller.ReplaceRoute+"?"+query.Encode())
	}
	return cmd
}

// changeControllers posts to a route, and prints the voters afterwards.
func changeControllers(cmd *cobra.Command, ctl *controlFlags, asJSON bool, route string) error {
	s, err := callController(cmd, ctl, http.MethodPost, route)
	if err != nil {
		return err
	}
	return printText(cmd, asJSON, s, renderVoters)
}

// callController calls one of the controller's control routes. The error is safe to print.
func callController(cmd *cobra.Command, ctl *controlFlags, method, route string) (*controller.Status, error) {
	const absent = "the process is no controller; run this command on a host whose roles include controller"
	return callRole[controller.Status](cmd.Context(), ctl, method, route, absent)
}
