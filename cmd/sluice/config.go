package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/fleet"
)

// addConfigFlags gives a command -c and --set, and returns what loads the configuration once
// they are parsed.
func addConfigFlags(cmd *cobra.Command, s streams) func() configs.Loader {
	file := cmd.Flags().StringP("config", "c", "", "configuration `FILE` (YAML, or a broker.conf); default: $"+configs.FileVariable+", or ./"+defaultConfigFile+" if it exists")
	set := cmd.Flags().StringArray("set", nil, "override one `key=value` of the file and the environment; repeatable")
	return func() configs.Loader {
		l := configs.Loader{File: *file, Environ: s.environ, Set: *set}
		l.File = cmp.Or(l.File, l.Variable(configs.FileVariable), fileInWorkingDir())
		return l
	}
}

// fileInWorkingDir returns the default configuration file if it exists, or else "".
func fileInWorkingDir() string {
	if _, err := os.Lstat(defaultConfigFile); err != nil { // also in a directory that is closed to this user
		return ""
	}
	return defaultConfigFile
}

// namesFile reports whether -c or the environment names a configuration file.
func namesFile(cmd *cobra.Command, environ []string) bool {
	return cmd.Flag("config").Value.String() != "" || configs.Loader{Environ: environ}.Variable(configs.FileVariable) != ""
}

// expandDataDir expands ~ and placeholders in a data directory as run does. Variables for other keys
// are left out, because they may be valid only together with the process's file.
func expandDataDir(dir string) (string, error) {
	environ := slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "SLUICE_") })
	c, err := configs.Loader{Environ: append(environ, "SLUICE_DATA="+dir)}.Load()
	if err != nil {
		return "", err
	}
	return c.Data, nil
}

func newConfig(s streams) *cobra.Command {
	cmd := group("config", "Check, show and compare configuration", "  sluice config check sluice.yaml\n  sluice config show -c sluice.yaml")
	cmd.AddCommand(newConfigCheck(s), newConfigShow(s), newConfigDiff(), newConfigDefault())
	return cmd
}

func newConfigCheck(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check FILE",
		Short: "Check a configuration file, and whether it would work on this host",
		Long: `Load a configuration file as 'sluice run' would, with this command's SLUICE_* variables and --set flags,
and report each error with its location. You can also name the file with -c or $` + configs.FileVariable + `.
A listener beyond loopback that has neither a login nor the key anonymous is an error too, although the process would start.

Then look for obstacles on this host: secrets, certificates and credentials that cannot be loaded, directories that
cannot be written, addresses that cannot be bound, and a memory limit that is too low. These are warnings, because the
service may have another host, user or working directory.

With --strict, these obstacles fail the check, and so do a section that has no effect and a filter that looks mistyped.
Other notes never fail it. The command opens no store and changes nothing.`,
		Example: "  sluice config check sluice.yaml\n  sudo -u sluice sluice config check --strict /etc/sluice/sluice.yaml",
	}
	loader, asJSON := addConfigFlags(cmd, s), addJSONFlag(cmd)
	strict := cmd.Flags().Bool("strict", false, "also fail for an obstacle on this host, a section without effect or a mistyped filter")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > 0 && cmd.Flags().Changed("config"):
			return usagef("name the file either as an argument or with -c, not both")
		case len(args) == 0 && loader().File != "":
			return nil
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		l := loader()
		if l.Outside = !*strict; len(args) > 0 {
			l.File = args[0]
		}
		report, err := checkConfig(cmd.Context(), l)
		if *strict && report.OK && report.reservation() != "" {
			report.OK, err = false, usagef("%s %s", l.File, report.reservation())
		}
		if *asJSON {
			return errors.Join(err, printJSON(cmd.OutOrStdout(), report))
		}
		report.print(cmd.OutOrStdout())
		return err
	}
	return cmd
}

// A configReport is the result of checking a configuration file.
type configReport struct {
	File      string          `json:"file"`
	OK        bool            `json:"ok"`
	Roles     []string        `json:"roles"`
	Notes     []string        `json:"notes"`
	Problems  []configProblem `json:"problems"`
	Obstacles []configProblem `json:"obstacles"` // problems of this host
	Mistakes  []configProblem `json:"mistakes"`  // the notes that fail a strict check
}

// reservation returns what a strict check holds against a valid file, or "".
func (r configReport) reservation() string {
	switch {
	case len(r.Obstacles) > 0:
		return "would not work on this host"
	case len(r.Mistakes) > 0:
		return "would not do all that it says"
	}
	return ""
}

type configProblem struct {
	Key    string `json:"key,omitempty"`
	Origin string `json:"origin"`
	Text   string `json:"text"`
	line   string
}

func configProblems(problems []configs.Problem) (all []configProblem) {
	for _, p := range problems {
		all = append(all, configProblem{p.Key, p.Origin.String(), p.Text, p.String()})
	}
	return all
}

// isRunning reports whether a process has a control socket in a data directory.
func isRunning(ctx context.Context, data string) bool {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	err := control.Client{Sockets: node.ControlSockets(data)}.Call(ctx, http.MethodGet, node.ListenersRoute, nil, nil)
	return !errors.Is(err, control.ErrNobody)
}

func checkConfig(ctx context.Context, l configs.Loader) (configReport, error) {
	r := configReport{File: l.File}
	c, err := l.Load()
	if err == nil {
		obstacles := configProblems(node.Check(c, isRunning(ctx, c.Data)))
		overlaid, unfit := agent.Overlaid(l, c, node.StoreDir(c, configs.RoleSidecar))
		conflicts, _ := errors.AsType[configs.Problems](unfit)
		obstacles = append(obstacles, configProblems(conflicts)...)
		r = configReport{File: l.File, Roles: c.Roles, Notes: overlaid.Notes(), Obstacles: obstacles, Mistakes: configProblems(overlaid.Mistakes())}
		closed := c.ClosedListeners()
		if len(closed) == 0 {
			r.OK = true
			return r, nil
		}
		err = closed
	}
	problems, _ := errors.AsType[configs.Problems](err)
	r.Problems = configProblems(problems)
	if len(problems) == 0 {
		r.Problems = []configProblem{{Origin: l.File, Text: err.Error()}}
	} else if len(problems) > 1 {
		err = fmt.Errorf("%s: %d problems", l.File, len(problems))
	}
	return r, usageError{err}
}

// print writes the report as text. A single problem is left out, because it is the command's error.
func (r configReport) print(w io.Writer) {
	if len(r.Problems) > 1 {
		for _, p := range r.Problems {
			fmt.Fprintln(w, p.line)
		}
	}
	for _, note := range r.Notes {
		if !slices.ContainsFunc(r.Mistakes, func(p configProblem) bool { return p.line == note }) {
			fmt.Fprintln(w, note)
		}
	}
	for _, p := range slices.Concat(r.Mistakes, r.Obstacles) {
		fmt.Fprintln(w, "warning:", printable(oneLine(p.line)))
	}
	if r.OK && r.reservation() != "" {
		fmt.Fprintf(w, "%s: valid (roles: %s), but %s\n", r.File, strings.Join(r.Roles, ", "), r.reservation())
	} else if r.OK {
		fmt.Fprintf(w, "%s: ok (roles: %s)\n", r.File, strings.Join(r.Roles, ", "))
	}
}

func newConfigShow(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Print every key with its value and its source",
		Long: `Print every key with its value and its source, including an overlay from the core. Secrets are masked.
With --edge, the values are those of the running process.`,
		Example: `  sluice config show
  SLUICE_DATA=/srv/sluice sluice config show -c sluice.yaml --set log.level=debug`,
		Args: cobra.NoArgs,
	}
	loader, asJSON := addConfigFlags(cmd, s), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		shown, err := showConfig(cmd, loader())
		if err != nil {
			return err
		}
		for _, note := range shown.Notes {
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		return printText(cmd, *asJSON, shown.Settings, func([]agent.ShownSetting) string { return shown.Text })
	}
	return cmd
}

// showConfig returns the running configuration of the edge of --edge, or else the one with which a process would start.
func showConfig(cmd *cobra.Command, l configs.Loader) (shown agent.ShownConfig, err error) {
	if edge := edgeOf(cmd); edge != nil {
		err = edge.call(cmd.Context(), http.MethodGet, fleet.ConfigRoute, nil, &shown)
		return shown, err
	}
	c, err := loadOverlaid(cmd, l)
	if err != nil {
		return shown, usageError{err}
	}
	return agent.Show(c), nil
}

// loadOverlaid returns the configuration with which a process would start.
func loadOverlaid(cmd *cobra.Command, l configs.Loader) (*configs.Config, error) {
	l.Outside = true
	own, err := l.Load()
	if err != nil {
		return nil, err
	}
	c, err := agent.Overlaid(l, own, node.StoreDir(own, configs.RoleSidecar))
	if err != nil {
		cmd.PrintErrln("the overlay from the core is not shown in full:", err)
	}
	return c, nil
}

func newConfigDefault() *cobra.Command {
	return &cobra.Command{
		Use:     "default",
		Short:   "Print the default configuration as a YAML file",
		Example: "  sluice config default > sluice.yaml",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), configs.DefaultYAML())
			return err
		},
	}
}
