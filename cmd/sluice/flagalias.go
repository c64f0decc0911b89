package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addFlagAlias gives a flag a second name, which the help does not list. Giving both names is the same as repeating one.
func addFlagAlias(cmd *cobra.Command, name, alias string) {
	flag := cmd.Flag(name)
	cmd.Flags().VarPF(aliasValue{flag.Value, flag}, alias, "", flag.Usage).Hidden = true
}

// An aliasValue sets another flag.
type aliasValue struct {
	pflag.Value
	flag *pflag.Flag
}

func (v aliasValue) Set(text string) error {
	v.flag.Changed = true
	return v.Value.Set(text)
}
