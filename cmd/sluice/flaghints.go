package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sluicemq/sluice/internal/text/hint"
)

// explainFlag adds a hint to the error about an unknown flag. It returns other errors unchanged.
func explainFlag(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	name, _, _ := strings.Cut(cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName()), "=") // -json means --json
	return fmt.Errorf("%w; %s", err, cmp.Or(flagHint(cmd, name), "see "+cmd.CommandPath()+" --help"))
}

// checkHostFlag rejects "-h HOST", with which other clients name a server. It would print the help and succeed.
func checkHostFlag(root *cobra.Command, args []string) error {
	cmd, rest, _ := root.Find(args) // checkCommandName reports its error
	if end := slices.Index(rest, "--"); end >= 0 {
		rest = rest[:end]
	}
	i := slices.Index(rest, "-h")
	if i < 0 || i == len(rest)-1 || strings.HasPrefix(rest[i+1], "-") || !hasFlag(cmd, "namesrv") {
		return nil
	}
	return usagef("-h prints the help, and takes no value; to name a server, use -n HOST:PORT")
}

// flagHint returns what to write instead of a flag that cmd lacks, or "". A known word is never taken for a misspelling.
func flagHint(cmd *cobra.Command, name string) string {
	written := "--" + name
	if len(name) == 1 {
		written = "-" + name
	}
	meanings := slices.Concat(foreignFlags.lookUp(shortPath(cmd)+" "+written), foreignFlags.lookUp(written))
	if len(meanings) == 0 {
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		})
		meanings = []string{"--" + hint.Nearest(name, names)}
	}
	for _, meaning := range slices.Concat([]string{written}, meanings, []string{strings.ToUpper(name)}) {
		advice := adviceFor(cmd, meaning)
		if advice != "" {
			return advice
		}
	}
	for _, sub := range cmd.Commands() { // Kafka's tools have --list and --create
		if sub.Name() == name {
			return adviceFor(cmd, sub.CommandPath())
		}
	}
	return ""
}

// adviceFor returns the hint for a meaning in foreignFlags, or "" if cmd has no such flag or argument.
func adviceFor(cmd *cobra.Command, meaning string) string {
	first, _, _ := strings.Cut(meaning, " ")
	flag, isFlag := strings.CutPrefix(first, "--")
	positional, _, _ := strings.Cut(cmd.Use, " --")
	arguments := strings.FieldsFunc(positional, func(r rune) bool { return r < 'A' || r > 'Z' })
	switch {
	case first == "sluice", isFlag && hasFlag(cmd, flag):
		return fmt.Sprintf("did you mean %q?", meaning)
	case slices.Contains(arguments, meaning):
		return meaning + " is an argument: " + cmd.UseLine()
	}
	return ""
}

// hasFlag reports whether the help of cmd lists a flag.
func hasFlag(cmd *cobra.Command, name string) bool {
	flag := cmd.Flag(name)
	return flag != nil && !flag.Hidden
}
