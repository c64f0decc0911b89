package main

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/observe/version"
)

func newVersion() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version, revision and platform",
		Example: "  sluice version",
		Args:    cobra.NoArgs,
	}
	asJSON := addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		v := version.Get()
		return printOutcome(cmd, *asJSON, struct {
			Version  string `json:"version"`
			Revision string `json:"revision"`
			Modified bool   `json:"modified"`
			Go       string `json:"go"`
			Platform string `json:"platform"`
		}{v.Version, v.Revision, v.Modified, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}, "%s", v)
	}
	return cmd
}

// addVersionFlag makes 'sluice --version' print what 'sluice version' does.
func addVersionFlag(root *cobra.Command) {
	wanted := root.Flags().Bool("version", false, "print the version")
	root.RunE = func(cmd *cobra.Command, _ []string) error {
		if *wanted {
			return printLine(cmd.OutOrStdout(), "%s", version.Get())
		}
		return cmd.Help()
	}
}
