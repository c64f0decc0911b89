package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol/message"
)

// maxClockSkew is how far in the future the time of a reset may be. A later one usually has the wrong time zone.
const maxClockSkew = time.Minute

func newGroupReset(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset GROUP --to POSITION",
		Short: "Move a group's offsets, to skip or repeat messages",
		Long: `Move a group's offsets in one topic, or in all topics that it consumes. Retries move only if --topic names their topic.
Running consumers follow at their next pull, which can take a minute with Apache's broker or Go client. Brokers before
RocketMQ 5, or with useServerSideResetOffset=false, move them only in all queues of a topic, and not to an offset.

The group continues with the first message stored since TIME, or at OFFSET in each selected queue, which needs --topic.`,
		Example: `  sluice group reset billing --to 2h --dry-run
  sluice group reset billing --topic orders --to first
  sluice group reset billing --topic orders --broker broker-a --queue 3 --to 1042`,
		Args: groupArgument,
	}
	scope, ask := addGroupScope(cmd, s), addYesFlag(cmd, s)
	var request clusteradmin.ResetRequest
	to := addPositionFlag(cmd, "to", "", "the new position: "+offsetForms)
	cmd.Flags().StringVar(&request.Topic, "topic", "", "move only in `TOPIC`")
	cmd.Flags().Int32Var(&request.Queue.Value, "queue", 0, "move only in the queue with this `ID`; needs --topic")
	dryRun := cmd.Flags().Bool("dry-run", false, "show the new offsets, and change nothing")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request.Group = args[0]
		if err := completeResetRequest(cmd, &request, to); err != nil {
			return err
		}
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			plan, err := a.PlanReset(ctx, request)
			if plan == nil {
				return err
			}
			if !*dryRun {
				report := reportReset(request.Group, plan)
				if err := confirmPlan(ask, fmt.Sprintf("Reset group %s?", request.Group), report.Skipped, report, renderReset); err != nil {
					return err
				}
				err = errors.Join(err, plan.Apply(ctx))
			}
			return printResult(scope, reportReset(request.Group, plan), err, renderReset)
		})
	}
	return cmd
}

// completeResetRequest checks the flags, and sets the position.
func completeResetRequest(cmd *cobra.Command, r *clusteradmin.ResetRequest, to *positionFlag) error {
	if to.text == "" {
		return usagef("--to is required: first, last, an age such as 2h, a time or an offset")
	}
	if r.To = to.Position; to.Time.After(time.Now().Add(maxClockSkew)) {
		return usagef("--to: %s is in the future; use last to skip all messages", to.Time.Format(time.RFC3339))
	}
	if err := message.ValidateTopic(r.Topic); err != nil && cmd.Flags().Changed("topic") {
		return usagef("--topic: %v", err)
	}
	r.Queue.Present = cmd.Flags().Changed("queue")
	switch {
	case r.Queue.Value < 0:
		return usagef("--queue must not be negative")
	case r.Topic == "" && (r.Queue.Present || to.Kind == timespan.AtOffset):
		return usagef("a queue or an offset needs --topic")
	}
	return nil
}

// resetReport is the plan or the outcome of a reset.
type resetReport struct {
	Group    string              `json:"group"`
	Online   bool                `json:"online"`
	Skipped  int64               `json:"skipped"`
	Repeated int64               `json:"repeated"`
	Queues   []clusteradmin.Move `json:"queues"`
}

func reportReset(group string, plan *clusteradmin.Reset) resetReport {
	report := resetReport{Group: group, Online: plan.Online(), Queues: plan.Moves()}
	for _, m := range report.Queues {
		report.Skipped += m.Skipped
		report.Repeated += m.Repeated
	}
	return report
}

func renderReset(w io.Writer, r resetReport) error {
	rows := [][]any{{"TOPIC", "BROKER", "QUEUE", "OLD", "NEW", "SKIPPED", "REPEATED", "APPLIED"}}
	var applied, skipped, repeated int64
	for _, m := range r.Queues {
		rows = append(rows, []any{m.Topic, m.Broker, m.Queue, offsetCell(m.Old), m.New, m.Skipped, m.Repeated, yesNo(m.Applied)})
		if m.Applied {
			applied, skipped, repeated = applied+1, skipped+m.Skipped, repeated+m.Repeated
		}
	}
	summary := fmt.Sprintf("Reset %d of %d queues: the group skips %d and repeats %d messages.", applied, len(r.Queues), skipped, repeated)
	if applied == 0 {
		summary = fmt.Sprintf("Nothing is changed yet. The group would skip %d and repeat %d messages.", r.Skipped, r.Repeated)
	} else if r.Online {
		summary += " Running consumers can take up to a minute to follow."
	}
	return errors.Join(table(w, rows), printLine(w, "%s", summary))
}
