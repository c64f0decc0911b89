package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// acceptEdgeFlag lets --edge name the edge in a command that takes it as its argument, as --edges or as --id.
func acceptEdgeFlag(cmd *cobra.Command) {
	_, arguments, _ := strings.Cut(cmd.Use, " ")
	switch {
	case cmd.Flag("edges") != nil:
		addFlagAlias(cmd, "edges", "edge")
	case cmd.Flag("id") != nil:
		addFlagAlias(cmd, "id", "edge")
	case strings.HasPrefix(arguments, "ID"), arguments == "[PATTERN]":
		addEdgeArgumentFlag(cmd)
	}
}

// addEdgeArgumentFlag adds the hidden flag --edge, whose values count as arguments.
func addEdgeArgumentFlag(cmd *cobra.Command) {
	var ids []string
	cmd.Flags().Func("edge", "the same as the argument", func(list string) error {
		ids = append(ids, strings.Split(list, ",")...)
		return nil
	})
	cmd.Flag("edge").Hidden = true
	check, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error { return check(cmd, slices.Concat(ids, args)) }
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, slices.Concat(ids, args)) }
}
