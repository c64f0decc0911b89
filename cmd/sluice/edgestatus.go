package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// newEdgeStatus returns 'sluice status --edge ID' with the id as its argument.
func newEdgeStatus(s streams) *cobra.Command {
	status := newStatus(s)
	addEdgeFlag(status, s)
	cmd := &cobra.Command{
		Use:   "status ID",
		Short: "Show the state and problems of an edge",
		Long: `Show the state and problems of an edge through its core, as 'sluice status --edge ID' does.
The edge must be connected, and have sidecar.remote: read or manage. 'sluice edge list' shows the last report of every edge.`,
		Example: "  sluice edge status plant-7 -c core.yaml\n  sluice edge status plant-7 --watch",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usagef("name an edge, as in 'sluice edge status ID'; 'sluice edge list' shows all edges")
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
	}
	connection := new(cobra.Command)
	addReachFlags(connection, s)
	connection.Flags().VisitAll(func(f *pflag.Flag) { // here they always select the core
		own := status.Flag(f.Name)
		own.Usage, own.Hidden = f.Usage, f.Hidden
	})
	status.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "edge" {
			cmd.Flags().AddFlag(f)
		}
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		edge := status.Flag("edge")
		edge.Changed = true
		err := edge.Value.Set(args[0])
		if err != nil {
			return usageError{err}
		}
		status.SetContext(cmd.Context())
		status.SetOut(cmd.OutOrStdout())
		status.SetErr(cmd.ErrOrStderr())
		return status.RunE(status, nil)
	}
	return cmd
}
