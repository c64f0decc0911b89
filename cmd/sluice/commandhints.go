package main

import (
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sluicemq/sluice/internal/text/hint"
)

// checkCommandName rejects a line with an unknown command. Cobra would report that command's flags instead, or obey --help.
func checkCommandName(root *cobra.Command, args []string) error {
	cmd, rest, err := root.Find(args)
	if err != nil || !cmd.HasSubCommands() {
		return err
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.SetOutput(io.Discard)
	_ = flags.Parse(rest) // it stops at --help or at a malformed flag, which cobra handles
	return cmd.ValidateArgs(flags.Args())
}

// unknownCommand returns the error for words of which the first is not a subcommand of cmd.
func unknownCommand(cmd *cobra.Command, words []string) error {
	advice := "see " + cmd.CommandPath() + " --help"
	switch meant := commandsMeant(cmd, words); {
	case cmd.Name() == "edge" && slices.Contains(remoteCommands, words[0]):
		advice = fmt.Sprintf("use 'sluice %s' with --edge ID", words[0])
	case len(meant) > 0:
		advice = didYouMean(cmd, meant)
	case hasFlag(cmd, "edge"):
		advice = "to name an edge, use --edge ID"
	}
	return usagef("unknown command %q for %q; %s", words[0], cmd.CommandPath(), advice)
}

// explainArguments adds the right form to an error about a command's arguments.
func explainArguments(cmd *cobra.Command, args []string, err error) error {
	switch {
	case cmd.HasSubCommands():
		return unknownCommand(cmd, args)
	case len(args) == 0 || cmd.Use != cmd.Name():
		return usagef("%v; usage: %s", err, cmd.UseLine())
	case hasFlag(cmd, "config") && slices.Contains([]string{".yaml", ".yml", ".conf"}, filepath.Ext(args[0])):
		return usagef("%s takes no argument; name the file with -c", cmd.CommandPath())
	}
	return usagef("%s takes no argument, but got %q; see %[1]s --help", cmd.CommandPath(), args[0])
}

// explainFailure adds a hint to the error of a command whose argument may be meant as a subcommand, as in 'route list'.
func explainFailure(cmd *cobra.Command, err error) error {
	meant := commandsElsewhere(cmd, cmd.Flags().Arg(0))
	if err == nil || cmd.HasSubCommands() || len(meant) == 0 {
		return err
	}
	return fmt.Errorf("%w; %q is an argument here; %s", err, cmd.Flags().Arg(0), didYouMean(cmd, meant))
}

// didYouMean names the commands below cmd by the rest of their path, and others in full.
func didYouMean(cmd *cobra.Command, meant []*cobra.Command) string {
	var names []string
	for _, other := range meant {
		names = append(names, strconv.Quote(strings.TrimPrefix(other.CommandPath(), cmd.CommandPath()+" ")))
	}
	return "did you mean " + strings.Join(names, " or ") + "?"
}

// commandsMeant returns the commands that the words after cmd stand for. A verb may precede its noun, as in 'list topics'.
func commandsMeant(cmd *cobra.Command, words []string) []*cobra.Command {
	if len(words) == 1 {
		return commandsNamed(cmd, words[0])
	}
	if !cmd.HasParent() && slices.Contains(processWords, words[0]) {
		meanings := slices.Concat(foreignCommands.lookUp(words[1]), words[1:2])
		topLevel := slices.DeleteFunc(commandsBelow(cmd, meanings), func(c *cobra.Command) bool { return c.Parent() != cmd })
		return append(topLevel, commandsBelow(cmd, foreignCommands.lookUp(words[0]+" "+words[1]))...)
	}
	for noun := range 2 {
		groups := commandsNamed(cmd, words[noun])
		if len(groups) != 1 {
			continue
		}
		meant := commandsNamed(groups[0], words[1-noun])
		if len(meant) > 0 {
			return meant
		}
	}
	return commandsNamed(cmd, words[0])
}

// commandsNamed returns the commands that one word after cmd stands for. A known word is never taken for a misspelling.
func commandsNamed(cmd *cobra.Command, word string) []*cobra.Command {
	elsewhere := commandsElsewhere(cmd, word)
	if len(elsewhere) > 0 {
		return elsewhere
	}
	meanings := foreignCommands.lookUp(word)
	below := commandsBelow(cmd, append(meanings, word))
	if len(below) > 0 || len(meanings) > 0 {
		return below
	}
	spellings := map[string][]*cobra.Command{}
	for _, sub := range cmd.Commands() {
		spellings[sub.Name()] = []*cobra.Command{sub}
		for _, verb := range sub.Commands() { // mqadmin has topicList and deleteTopic
			spellings[sub.Name()+verb.Name()] = []*cobra.Command{verb}
			spellings[verb.Name()+sub.Name()] = []*cobra.Command{verb}
		}
	}
	return spellings[hint.Nearest(word, slices.Collect(maps.Keys(spellings)))]
}

// commandsElsewhere returns the commands that a word stands for only after cmd.
func commandsElsewhere(cmd *cobra.Command, word string) []*cobra.Command {
	return commandsBelow(cmd.Root(), foreignCommands.lookUp(shortPath(cmd)+" "+word))
}

// commandsBelow returns the commands whose path has one of the endings, from the first level below cmd that has any.
func commandsBelow(cmd *cobra.Command, endings []string) (found []*cobra.Command) {
	for level := cmd.Commands(); len(level) > 0 && len(found) == 0; {
		var next []*cobra.Command
		for _, sub := range level {
			if slices.ContainsFunc(endings, func(end string) bool { return strings.HasSuffix(sub.CommandPath(), " "+end) }) {
				found = append(found, sub)
			}
			next = append(next, sub.Commands()...)
		}
		level = next
	}
	return found
}

// shortPath returns a subcommand's path without the program's name.
func shortPath(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "sluice ") }
