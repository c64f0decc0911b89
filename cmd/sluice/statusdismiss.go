package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
)

func newStatusDismiss(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dismiss [SUBJECT]",
		Short: "Accept the losses that the status reports",
		Long: `Accept reported losses, so that 'sluice status --check' passes again: lost state files, damaged ranges of a store,
messages that were deleted unread, and messages that an upstream may have lost. This repairs nothing. Other problems
end when their cause does. SUBJECT selects one file, consumer group or upstream, as 'sluice status --json' names it
under "health"; the default is all.`,
		Example: "  sluice status dismiss\n  sluice status dismiss core",
		Args:    cobra.MaximumNArgs(1),
	}
	ctl, asJSON, user := addControlFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		subject := append(args, "")[0]
		if len(args) > 0 && subject == "" { // an unset variable in a script must not dismiss everything
			return usagef("SUBJECT is empty; leave it out to dismiss all losses")
		}
		if err := user.confirm(fmt.Sprintf("Accept the reported losses of %s?", cmp.Or(subject, "this process"))); err != nil {
			return err
		}
		var result monitor.Dismissed
		if err := ctl.call(cmd.Context(), http.MethodPost, monitor.DismissRoute+"?subject="+url.QueryEscape(subject), nil, &result); err != nil {
			return err
		}
		if *asJSON || len(result.Problems) == 0 {
			return printOutcome(cmd, *asJSON, result, "no loss is reported")
		}
		var errs []error
		for _, p := range result.Problems {
			errs = append(errs, printLine(cmd.OutOrStdout(), "dismissed [%s] %s", p.Code, p.Cause))
		}
		return errors.Join(errs...)
	}
	return cmd
}
