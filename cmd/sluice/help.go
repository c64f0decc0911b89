package main

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// sidecarSection is the heading of the commands that concern a sidecar, or a broker with routes.
const sidecarSection = "Forwarding:"

// helpSections are the headings of the root help, each with its commands.
var helpSections = []struct {
	title    string
	commands []string
}{
	{"Run and configure:", []string{"run", "init", "join", "status", "config", "reload", "demo"}},
	{"Messages:", []string{"send", "consume", "query"}},
	{"Cluster:", []string{"topic", "route", "group", "cluster", "edge", "authority", "user", "acl", "audit"}},
	{sidecarSection, []string{"upstream", "dlq", "gaps", "reconcile", "simulate"}},
	{"Replication:", []string{"replica", "controller"}},
	{"Tools:", []string{"spool", "bench", "completion", "version"}},
}

func arrangeHelp(root *cobra.Command) {
	for _, section := range helpSections {
		root.AddGroup(&cobra.Group{ID: section.title, Title: section.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(section.commands, cmd.Name()) {
				cmd.GroupID = section.title
			}
		}
	}
	root.SetHelpCommandGroupID(helpSections[len(helpSections)-1].title)
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.Flags().VisitAll(showAsSwitch)
		return usage(cmd)
	})
}

// showAsSwitch makes help print a Boolean flag as --json, not as --json[=true|false]. The wrapper hides the method by
// which pflag chooses the longer form.
func showAsSwitch(f *pflag.Flag) {
	if f.Value.Type() == "bool" {
		f.Value = struct{ pflag.Value }{f.Value}
	}
}

// rejectUnknownHelp makes 'sluice help' fail for a command that does not exist. Cobra's prints a list and succeeds.
func rejectUnknownHelp(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.PreRunE = func(_ *cobra.Command, args []string) error {
		cmd, rest, err := root.Find(args)
		if err == nil && cmd.HasSubCommands() {
			return cmd.ValidateArgs(rest)
		}
		return err
	}
}
