package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

//go:generate go test -run ^TestCommandReferenceIsCurrent$ . -update

var updateReference = flag.Bool("update", false, "rewrite docs/reference/commands.md")

// sharedFlagSets are listed once, instead of under each command that has them. A command gets the first sets that it
// has completely; each is defined by the flags of one command.
var sharedFlagSets = []struct {
	title, command string
	flags          []string
}{
	{"Connection flags", "route", []string{"namesrv", "config", "data", "instance", "timeout", "access-key", "secret-key-file", "verbose"}},
	{"TLS flags", "route", []string{"tls", "tls-ca", "tls-cert", "tls-key", "tls-server-name", "tls-insecure"}},
	{"Process flags", "status", []string{"config", "data", "instance"}},
}

// flagUsages returns the lines that --help prints for flags.
func flagUsages(flags ...*pflag.Flag) string {
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, f := range flags {
		showAsSwitch(f)
		set.AddFlag(f)
	}
	return set.FlagUsagesWrapped(130)
}

func codeBlock(language, text string) string {
	return "```" + language + "\n" + strings.TrimRight(text, "\n") + "\n```\n\n"
}

func headingLink(heading string) string {
	return "[" + heading + "](#" + strings.ReplaceAll(strings.ToLower(heading), " ", "-") + ")"
}

// A commandReference collects the text of the page.
type commandReference struct {
	text   strings.Builder
	shared [][]*pflag.Flag // for each of sharedFlagSets
}

func (r *commandReference) addSharedFlags(t *testing.T, root *cobra.Command) {
	for _, set := range sharedFlagSets {
		cmd, _, err := root.Find([]string{set.command})
		if err != nil {
			t.Fatal(err)
		}
		var flags []*pflag.Flag
		for _, name := range set.flags {
			f := cmd.Flags().Lookup(name)
			if f == nil {
				t.Fatalf("%s has no flag --%s", cmd.CommandPath(), name)
			}
			flags = append(flags, f)
		}
		r.shared = append(r.shared, flags)
		r.text.WriteString("### " + set.title + "\n\n" + codeBlock("text", flagUsages(flags...)))
	}
}

// ownFlags returns the flags of cmd that are in no shared set, and links to the sets that it has.
func (r *commandReference) ownFlags(cmd *cobra.Command) (own []*pflag.Flag, links []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) { own = append(own, f) })
	for i, set := range r.shared {
		rest := slices.DeleteFunc(slices.Clone(own), func(f *pflag.Flag) bool {
			return slices.ContainsFunc(set, func(shared *pflag.Flag) bool { return flagUsages(shared) == flagUsages(f) })
		})
		if len(own)-len(rest) == len(set) {
			own, links = rest, append(links, headingLink(sharedFlagSets[i].title))
		}
	}
	return own, links
}

func (r *commandReference) addCommand(cmd *cobra.Command) {
	if cmd.Hidden {
		return
	}
	level := "###"
	if !cmd.Parent().HasParent() {
		level = "##"
	}
	help := cmp.Or(cmd.Long, cmd.Short+".")
	if cmd.HasSubCommands() && !cmd.HasAvailableFlags() { // its subcommands have the flags and examples
		r.text.WriteString(level + " " + cmd.CommandPath() + "\n\n" + codeBlock("text", help))
		return
	}
	own, links := r.ownFlags(cmd)
	r.text.WriteString(level + " " + cmd.CommandPath() + "\n\n" + codeBlock("text", cmd.UseLine()+"\n\n"+help+"\n\n"+flagUsages(own...)))
	if links != nil {
		r.text.WriteString("Also: " + strings.Join(links, ", ") + ".\n\n")
	}
	r.text.WriteString(codeBlock("sh", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n")[1:]))
}

func TestCommandReferenceIsCurrent(t *testing.T) {
	root := newRoot(streams{out: io.Discard, err: io.Discard})
	var commands []*cobra.Command
	var r commandReference
	r.text.WriteString("`sluice COMMAND --help` prints the same texts.\n\n| Area | Command | Purpose |\n|---|---|---|\n")
	for _, section := range helpSections {
		for _, cmd := range root.Commands() {
			if cmd.GroupID == section.title {
				commands = append(commands, cmd)
				fmt.Fprintln(&r.text, "|", strings.TrimSuffix(section.title, ":"), "|", headingLink(cmd.CommandPath()), "|", cmd.Short, "|")
			}
		}
	}
	if len(commands) != len(root.Commands()) {
		t.Errorf("only %d of %d commands are in a help section", len(commands), len(root.Commands()))
	}
	r.text.WriteString("\n" + fixture.DocSections(t, "doc.go", "Output and exit codes", "Confirmation", "Choosing the server"))
	r.addSharedFlags(t, root)
	for _, cmd := range commands {
		eachCommand(cmd, r.addCommand)
	}
	fixture.Page{
		Path: "../../docs/reference/commands.md", Title: "Commands", Source: "the help texts and the package comment in `cmd/sluice/`",
		Body: r.text.String(),
	}.Check(t, *updateReference)
}

func TestCommandReferenceShowsWhatHelpShows(t *testing.T) {
	for _, top := range newRoot(streams{out: io.Discard, err: io.Discard}).Commands() {
		eachCommand(top, func(cmd *cobra.Command) {
			var r commandReference
			r.addCommand(cmd)
			text := r.text.String()
			if cmd.Hidden != (text == "") {
				t.Errorf("%s: hidden is %t, and its section is %q", cmd.CommandPath(), cmd.Hidden, text)
			}
			cmd.Flags().VisitAll(func(f *pflag.Flag) {
				if !cmd.Hidden && !f.Hidden && !strings.Contains(text, "--"+f.Name+" ") {
					t.Errorf("the section of %s lacks --%s", cmd.CommandPath(), f.Name)
				}
			})
		})
	}
}
