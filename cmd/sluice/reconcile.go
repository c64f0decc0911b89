package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
)

// errUnchecked ends a command with exitUnchecked.
var errUnchecked = errors.New("no difference found, but not all could be checked")

func newReconcile() *cobra.Command {
	var ask upstream.ReconcileRequest
	cmd := &cobra.Command{
		Use: "reconcile", Short: "Compare what a sidecar or a broker has forwarded with what its upstreams have", Args: cobra.NoArgs,
		Long: `Compare the forwarded messages that are still in the spool with those stored by upstream Sluice brokers, using
counts and hashes of ranges. Both sides read the topics; nothing is changed.

Exit codes: 0 every message is upstream once or accounted for; 1 some are missing, duplicated or different,
or the process does not respond; 2 wrong arguments; 3 no difference, but not all could be checked.`,
		Example: "  sluice reconcile\n  sluice reconcile --upstream core --topic 'plant-*' --last 100000\n  sluice reconcile --json",
	}
	cmd.Flags().StringVar(&ask.Upstream, "upstream", "", "only messages forwarded to the upstream `NAME`")
	cmd.Flags().StringVar(&ask.Topic, "topic", "", "only local topics that match this `PATTERN`")
	cmd.Flags().Int64Var(&ask.Last, "last", edge.MaxCompared, "at most the last `N` forwarded messages of each queue")
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if ask.Last < 1 || ask.Last > edge.MaxCompared {
			return usagef("--last must be 1 to %d, not %d", edge.MaxCompared, ask.Last)
		}
		var r upstream.Reconciliation
		if err := ctl.call(cmd.Context(), http.MethodPost, "/v1/reconcile", ask, &r); err != nil {
			return err
		}
		if *asJSON {
			return errors.Join(printJSONLine(cmd.OutOrStdout(), r), judgeComparisons(r.Queues))
		}
		return errors.Join(printReconciliation(cmd.OutOrStdout(), r), judgeComparisons(r.Queues))
	}
	return cmd
}

func printReconciliation(out io.Writer, r upstream.Reconciliation) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "edge %s\nUPSTREAM\tQUEUE\tFROM\tTO\tHERE\tTHERE\tPENDING\tRESULT\n", r.Edge)
	for _, c := range r.Queues {
		var result []string
		for _, v := range slices.Sorted(maps.Keys(c.Counts)) {
			result = append(result, fmt.Sprintf("%d %s", c.Counts[v], v))
		}
		if c.From > 0 {
			result = append(result, fmt.Sprintf("%d older ones not compared", c.From))
		}
		fmt.Fprintf(w, "%s\t%s/%d\t%d\t%d\t%d\t%d\t%d\t%s\n", c.Upstream, c.Topic, c.Queue, c.From, c.To, c.Here, c.There, c.Pending, strings.Join(result, ", "))
	}
	for _, c := range r.Queues {
		for _, f := range c.Findings {
			fmt.Fprintf(w, "%s %s/%d: offsets %d to %d: %s\n", c.Upstream, c.Topic, c.Queue, f.From, f.To-1, f.Verdict)
		}
		for _, problem := range c.Problems {
			fmt.Fprintf(w, "%s %s/%d: %s\n", c.Upstream, c.Topic, c.Queue, printable(oneLine(problem)))
		}
	}
	return w.Flush()
}

// judgeComparisons is nil only when something was compared, and all of it is in order.
func judgeComparisons(all []edge.Comparison) error {
	var compared, wrong, open, problems int64
	for _, c := range all {
		compared, problems = compared+c.To-c.From, problems+int64(len(c.Problems))
		for v, n := range c.Counts {
			if v.Wrong() {
				wrong += n
			} else if v.Open() {
				open += n
			}
		}
	}
	switch {
	case wrong == 1:
		return errors.New("1 message is missing, duplicated or different upstream")
	case wrong > 0:
		return fmt.Errorf("%d messages are missing, duplicated or different upstream", wrong)
	case open > 0:
		return fmt.Errorf("%w: %d of %d messages were not compared", errUnchecked, open, compared)
	case problems > 0:
		return fmt.Errorf("%w: one side could not be read to its end", errUnchecked)
	case compared == 0:
		return fmt.Errorf("%w: the spool holds no message that has been forwarded", errUnchecked)
	}
	return nil
}
