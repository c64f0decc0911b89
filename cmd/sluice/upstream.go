package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

func newUpstream(s streams) *cobra.Command {
	cmd := group("upstream", "Manage the upstreams of a running sidecar or broker, and their backlogs",
		"  sluice upstream list\n  sluice upstream profile core lte")
	cmd.AddCommand(newUpstreamList(), newUpstreamProfile(), newUpstreamDrain(), newUpstreamTransfer(), newUpstreamDiscard(s),
		newUpstreamReplay(), newUpstreamDismiss(s), newUpstreamSkip())
	return cmd
}

func newUpstreamList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List upstreams with their state, backlog, profile and budget",
		Example: "  sluice upstream list\n  sluice upstream list --json",
		Args:    cobra.NoArgs,
	}
	ctl, asJSON := addControlFlags(cmd), cmd.Flags().Bool("json", false, "print JSON, with all routes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var status lanes.Status
		if err := ctl.call(cmd.Context(), http.MethodGet, "/v1/upstreams", nil, &status); err != nil {
			return err
		}
		if *asJSON {
			return printJSONLine(cmd.OutOrStdout(), status)
		}
		return listUpstreams(cmd.OutOrStdout(), status)
	}
	return cmd
}

func listUpstreams(out io.Writer, status lanes.Status) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "UPSTREAM\tSTATE\tBACKLOG\tPROFILES\tRATE\tBUDGET USED\tLINGER\tWHY")
	var details strings.Builder
	for _, u := range status.Upstreams {
		rate, budget := "-", "-"
		if u.RateLimit > 0 {
			rate = configs.Size(u.RateLimit).String() + "/s"
		}
		if u.DailyBudget > 0 {
			budget = fmt.Sprintf("%d%% of %s", 100*u.UsedToday/u.DailyBudget, configs.Size(u.DailyBudget))
		}
		for i, name := range u.Profiles {
			if name == u.Profile {
				u.Profiles[i] = "[" + name + "]"
			}
		}
		why := health.ExplainError(u.LastError)
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s\n", u.Name, u.State, u.Backlog, strings.Join(u.Profiles, " "), rate, budget, u.Linger, cell(why.Sentence))
		if why.Detail != "" {
			fmt.Fprintf(&details, "\nDetail of %s: %s\n", u.Name, cell(why.Detail))
		}
	}
	fmt.Fprint(w, details.String())
	for _, u := range status.Upstreams {
		if u.TransferTo != "" {
			fmt.Fprintf(w, "\n%s takes over from %s when that loses its routes.\n", u.TransferTo, u.Name)
		}
	}
	if len(status.Orphans) > 0 {
		fmt.Fprintln(w, "\nKept, but forwarded by no route; configure one, or use 'transfer' or 'discard --orphans':\nUPSTREAM\tTOPIC\tBACKLOG")
	}
	for _, o := range status.Orphans {
		fmt.Fprintf(w, "%s\t%s\t%d\n", o.Upstream, printable(o.Topic), o.Backlog)
	}
	return w.Flush()
}

func newUpstreamProfile() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "profile UPSTREAM PROFILE",
		Short: "Switch an upstream to another rate limit and daily budget",
		Long: `Activate one of an upstream's link profiles, and retry the upstream at once. The choice survives restarts and
reloads, until 'profile' changes in the configuration.`,
		Example: "  sluice upstream profile core lte\n  sluice upstream profile core default",
		Args:    cobra.ExactArgs(2),
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, err := orderLanes(cmd.Context(), ctl, "profile", lanes.Order{Upstream: args[0], Profile: args[1]}); err != nil {
			return err
		}
		return printOutcome(cmd, *asJSON, map[string]string{"upstream": args[0], "profile": args[1]}, "%s now uses profile %s", args[0], args[1])
	}
	return cmd
}

func newUpstreamDrain() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain UPSTREAM",
		Short: "Retry an upstream now, and wait until it has all accepted messages",
		Long: `Retry an upstream now, and wait until it has all messages accepted so far, including delayed messages and open
transactions. Its rate limit, its budget and the pace of an MQTT backlog still apply. The command fails once the rest
needs an operator, as dead letters do, or waits behind a refused message with nothing else left to try.
For ten minutes after a success, a reload is allowed to remove the upstream. Messages that have come since the drain
and are unsent at the removal stay as an orphaned backlog.`,
		Example: "  sluice upstream drain core --timeout 10m",
		Args:    cobra.ExactArgs(1),
	}
	ctl, timeout := addControlFlags(cmd), durationFlag(cmd, "timeout", time.Hour, "stop waiting after this time; forwarding continues")
	asJSON := addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), *timeout)
		defer cancel()
		left, _ := explainWait(ctx, cmd.ErrOrStderr(), ctl, args[0])
		for _, c := range left.Without(undelivered.Backlog, undelivered.Unsorted).Counts {
			if !c.NeedsOperator {
				fmt.Fprintf(cmd.ErrOrStderr(), "sluice: waiting for %s\n", c)
			}
		}
		n, err := orderLanes(ctx, ctl, "drain", lanes.Order{Upstream: args[0]})
		if err != nil && ctx.Err() != nil {
			left, waiting := explainWait(cmd.Context(), cmd.ErrOrStderr(), ctl, args[0])
			err = errors.Join(fmt.Errorf("%s is not drained yet", args[0]), left.Err(), waiting.Err())
			err = errors.New(strings.ReplaceAll(err.Error(), ".\n", "\n")) // each line break becomes a semicolon
		}
		if err != nil {
			return ctl.completeError(err)
		}
		return printOutcome(cmd, *asJSON, upstreamOutcome{args[0], n}, "%s is drained: %s had been waiting", args[0], messageCount(n))
	}
	return cmd
}

// explainWait prints what throttles an upstream, and returns what waits for it. That is empty if the sidecar does not respond.
func explainWait(ctx context.Context, out io.Writer, ctl *controlFlags, upstream string) (left undelivered.Summary, waiting lanes.Waiting) {
	r, err := fetchStatus(ctx, ctl)
	if err != nil || r.Forwarding() == nil {
		return left, waiting
	}
	for _, u := range r.Forwarding().Upstreams {
		if u.Name != upstream {
			continue
		}
		waiting = u.Waiting
		if u.State == lanes.Throttled {
			fmt.Fprintf(out, "sluice: %s is throttled: %s\n", upstream, u.LastError)
		}
	}
	return r.Forwarding().Remaining().For(upstream), waiting
}

func newUpstreamTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer FROM TO",
		Short: "Move an upstream's backlog and dead letters to another upstream",
		Long: `Move the backlog and dead letters of FROM to TO, which need not be configured yet. TO continues at the position
of FROM when a reload or restart removes the routes of FROM. Renaming an upstream without changing
its addresses needs no transfer.`,
		Example: "  sluice upstream transfer old-core core",
		Args:    cobra.ExactArgs(2),
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		n, err := orderLanes(cmd.Context(), ctl, "transfer", lanes.Order{Upstream: args[0], To: args[1]})
		if err == nil && *asJSON {
			return printJSON(cmd.OutOrStdout(), struct {
				upstreamOutcome
				To string `json:"to"`
			}{upstreamOutcome{args[0], n}, args[1]})
		} else if err == nil {
			fmt.Fprintf(cmd.OutOrStdout(), "%s takes over from %s (backlog now: %s)\n"+
				"%[2]s keeps forwarding each topic that still has a route to it, until a reload or restart removes that route\n", args[1], args[0], messageCount(n))
		}
		return err
	}
	return cmd
}

func newUpstreamDiscard(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "discard UPSTREAM",
		Short: "Drop an upstream's backlog and dead letters",
		Long: `Drop an upstream's backlog and dead letters. This cannot be undone; gap records list what was dropped. If a reload
removes the upstream within ten minutes, messages that arrived in the meantime are dropped too.
Without a terminal, --yes is required.`,
		Example: "  sluice upstream discard old-core\n  sluice upstream discard core --orphans --yes",
		Args:    cobra.ExactArgs(1),
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	user := addYesFlag(cmd, s)
	orphans := cmd.Flags().Bool("orphans", false, "only topics that are no longer forwarded to this upstream")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		what := "the backlog and dead letters"
		if *orphans {
			what = "the backlog of the topics that are no longer forwarded"
		}
		count := func() loss { return countDiscarded(cmd.Context(), ctl, args[0], *orphans) }
		if user.missing() { // even without a backlog, because more can arrive
			return count().refusal()
		}
		if err := user.confirmLoss(fmt.Sprintf("Upstream %s: permanently drop %s?", args[0], what), count); err != nil {
			return err
		}
		n, err := orderLanes(cmd.Context(), ctl, "discard", lanes.Order{Upstream: args[0], OrphansOnly: *orphans})
		if err != nil {
			return err
		}
		return printOutcome(cmd, *asJSON, upstreamOutcome{args[0], n}, "discarded %s that waited for %s", messageCount(n), args[0])
	}
	return cmd
}

// countDiscarded returns what 'upstream discard' would drop now.
func countDiscarded(ctx context.Context, ctl *controlFlags, upstream string, orphansOnly bool) (lost loss) {
	var status lanes.Status
	lost.err = ctl.call(ctx, http.MethodGet, "/v1/upstreams", nil, &status)
	for _, orphan := range status.Orphans {
		if orphan.Upstream == upstream {
			lost.messages += orphan.Backlog
		}
	}
	if orphansOnly || lost.err != nil {
		return lost
	}
	for _, lane := range status.Lanes {
		if lane.Upstream == upstream && lane.Topic != message.TopicGaps {
			lost.messages += lane.Backlog
		}
	}
	var letters []deadletters.Letter
	lost.err = ctl.call(ctx, http.MethodPost, "/v1/dlq/list", deadletters.Selection{Upstream: upstream}, &letters)
	lost.messages += messagesIn(letters)
	return lost
}

// An upstreamOutcome says how many of an upstream's messages a command has affected.
type upstreamOutcome struct {
	Upstream string `json:"upstream"`
	Messages int64  `json:"messages"`
}

func orderLanes(ctx context.Context, ctl *controlFlags, verb string, o lanes.Order) (messages int64, err error) {
	var outcome lanes.Outcome
	err = ctl.call(ctx, http.MethodPost, "/v1/upstreams/"+verb, o, &outcome)
	return outcome.Messages, err
}

// messageCount returns "1 message" or "n messages".
func messageCount(n int64) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}
