package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/text/keynames"
)

func newReload() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Reload the configuration of the running process, and report the result",
		Long: `Make the running process read its configuration file again. The file is applied completely or not at all. If it
breaks something that worked, it is rolled back at the end of the health window. The command waits for that window.

Exit codes: 0 applied, 1 rolled back or no process reached, 2 rejected without any change.`,
		Example: `  sluice reload
  sluice reload --window 0s      # no roll-back: the new upstream is known to be down
  sluice reload --instance plant --no-wait`,
		Args: cobra.NoArgs,
	}
	process, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	window := durationFlag(cmd, "window", 0, "length of the health window; default: reload.window")
	noWait := cmd.Flags().Bool("no-wait", false, "return once the file is applied; a later rollback appears only in the log")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		request, out := reload.Request{NoWait: *noWait}, cmd.OutOrStdout()
		if *window < 0 {
			return usagef("--window must be 0s or more, not %s", *window)
		}
		if cmd.Flags().Changed("window") {
			request.Window = window
		}
		if !*noWait && terminal(cmd.ErrOrStderr()) {
			defer time.AfterFunc(time.Second, func() { fmt.Fprintln(cmd.ErrOrStderr(), "waiting for the health window") }).Stop()
		}
		var result reload.Result
		if err := process.call(cmd.Context(), http.MethodPost, "/v1/reload", request, &result); err != nil {
			return err
		}
		if *asJSON {
			report := planReportOf(result.Plan)
			report.Trial, report.Failed = result.Trial, result.Failed
			if err := printJSON(out, report); err != nil {
				return err
			}
		} else {
			printPlan(out, result.Plan)
		}
		switch {
		case result.Failed != "":
			return errors.New(result.Failed)
		case *asJSON:
		case len(result.Hidden) > 0:
			fmt.Fprintln(out, "in force, except for the changes that the overlay hides")
		case result.Trial != nil && *noWait:
			fmt.Fprintf(out, "in force, on trial for %s\n", result.Trial.Left.Round(time.Second))
		case result.Trial != nil:
			fmt.Fprintln(out, "in force, and has passed its health window")
		case len(result.Changes) == 0:
			fmt.Fprintln(out, "in force already")
		default:
			fmt.Fprintln(out, "in force")
		}
		return nil
	}
	return cmd
}

func newConfigDiff() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff [FILE]",
		Short: "Show what a reload would change, and which stored data it would touch",
		Long: `Compare FILE, or else the file of the running process, with the active configuration. The process checks it
as for a reload, with its own environment, flags and data. Nothing is changed. Secrets are masked.

Exit codes: 0 a reload would be applied, 1 no process reached, 2 a reload would be rejected.`,
		Example: "  sluice config diff new.yaml\n  sluice config diff --instance plant",
		Args:    cobra.MaximumNArgs(1),
	}
	process, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var candidate reload.Candidate
		if len(args) > 0 {
			text, err := configs.Loader{File: args[0]}.Read()
			if err != nil {
				return usageError{err}
			}
			candidate = reload.Candidate{File: args[0], Text: text}
		}
		var plan reload.Plan
		if err := process.call(cmd.Context(), http.MethodPost, "/v1/config/diff", candidate, &plan); err != nil {
			return err
		}
		if !*asJSON {
			printPlan(cmd.OutOrStdout(), plan)
		} else if err := printJSON(cmd.OutOrStdout(), planReportOf(plan)); err != nil {
			return err
		}
		if plan.Refused != "" {
			return usagef("a reload would be refused: %s", plan.Refused)
		}
		if len(plan.Changes) == 0 && !*asJSON {
			fmt.Fprintln(cmd.OutOrStdout(), "no changes")
		}
		return nil
	}
	return cmd
}

// A planReport is the JSON output of reload and config diff. Unlike the control API, it includes empty lists.
type planReport struct {
	Changes configs.Changes `json:"changes"`
	Effects []string        `json:"effects"`
	Hidden  []string        `json:"hidden,omitempty"`
	Refused string          `json:"refused,omitempty"`
	Trial   *reload.Trial   `json:"trial,omitempty"`
	Failed  string          `json:"failed,omitempty"`
}

func planReportOf(plan reload.Plan) planReport {
	return planReport{Changes: plan.Changes, Effects: plan.Effects, Hidden: plan.Hidden, Refused: plan.Refused}
}

func printPlan(w io.Writer, plan reload.Plan) {
	for _, c := range plan.Changes {
		c.Key = keynames.Current(c.Key)
		line := fmt.Sprintf("~ %s: %s -> %s", c.Key, c.Old, c.New)
		switch {
		case c.Old == "":
			line = fmt.Sprintf("+ %s: %s", c.Key, c.New)
		case c.New == "":
			line = fmt.Sprintf("- %s: %s", c.Key, c.Old)
		case c.Old == c.New:
			line = fmt.Sprintf("~ %s: %s (other content)", c.Key, c.New)
		}
		if c.Restart {
			line += " (needs a restart)"
		}
		fmt.Fprintln(w, line)
	}
	for _, effect := range plan.Effects {
		fmt.Fprintln(w, "data:", effect)
	}
	for _, edit := range plan.Hidden {
		fmt.Fprintln(w, "warning:", edit)
	}
}
