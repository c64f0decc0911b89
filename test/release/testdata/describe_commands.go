package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file is added to cmd/sluice of each version, for TestCommandsAndFlags. It reaches the command
// tree without using any name of that package: cobra adds global flags to every command, and passes
// the running command to a flag's completion function.
func init() {
	if os.Getenv("DESCRIBE_COMMANDS") == "" {
		return
	}
	pflag.String("describe", "", "")
	var owner cobra.Command
	owner.Flags().AddFlag(pflag.Lookup("describe"))
	cobra.CheckErr(owner.RegisterFlagCompletionFunc("describe",
		func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			items := map[string]string{}
			describeCommandTree(items, "sluice", cmd.Root())
			cobra.CheckErr(json.NewEncoder(os.Stdout).Encode(items))
			os.Exit(0)
			return nil, cobra.ShellCompDirectiveDefault
		}))
}

func describeCommandTree(items map[string]string, path string, cmd *cobra.Command) {
	for n := range 4 {
		if cmd.ValidateArgs(slices.Repeat([]string{"1"}, n)) == nil {
			items[fmt.Sprintf("%s with %d arguments", path, n)] = "accepted"
		}
	}
	describe := func(f *pflag.Flag) {
		if f.Name == "describe" {
			return
		}
		items[path+" --"+f.Name] = fmt.Sprintf("%s (default %q, without a value %q)", f.Value.Type(), f.DefValue, f.NoOptDefVal)
		if f.Shorthand != "" {
			items[path+" -"+f.Shorthand] = "--" + f.Name
		}
	}
	cmd.LocalFlags().VisitAll(describe)
	cmd.InheritedFlags().VisitAll(describe)
	if cmd.ValidateRequiredFlags() == nil {
		items[path+" without flags"] = "accepted"
	}
	for _, sub := range cmd.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			describeCommandTree(items, path+" "+name, sub)
		}
	}
}
