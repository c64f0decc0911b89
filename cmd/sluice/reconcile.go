package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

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

--since and --until select a period by the time when messages were born at their site, and --origin selects the site.
PostgreSQL tables are then compared too. At a core, the command checks the whole way: each edge against the core, and
all broker groups against their upstreams, with the core's names in --topic and --upstream.
It names the messages that are wrong, and prints the replay that repairs them.

Exit codes: 0 every message is upstream once or accounted for; 1 some are missing, duplicated or different,
or the process does not respond; 2 wrong arguments; 3 no difference, but not all could be checked.
With a period, dropped messages and dead letters give 1 too, and whatever does not respond gives 3.`,
		Example: "  sluice reconcile\n  sluice reconcile --upstream core --topic 'plant-*' --last 100000\n" +
			"  sluice reconcile --origin shop-1 --topic sales --since 2026-03-01 --until 2026-03-02 -c core.yaml",
	}
	cmd.Flags().StringVar(&ask.Upstream, "upstream", "", "only messages forwarded to the upstream `NAME`")
	cmd.Flags().StringVar(&ask.Topic, "topic", "", "only local topics that match this `PATTERN`")
	cmd.Flags().Int64Var(&ask.Last, "last", edge.MaxCompared, "at most the last `N` forwarded messages of each queue")
	ctl, asJSON, chosen := addControlFlags(cmd), addJSONFlag(cmd), addSelectionFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if selects(cmd) {
			return prove(cmd, ctl, chosen, ask, *asJSON)
		}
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

// prove runs the command for a selection.
func prove(cmd *cobra.Command, ctl *controlFlags, chosen *selectionFlags, ask upstream.ReconcileRequest, asJSON bool) (err error) {
	if cmd.Flags().Changed("last") {
		return usagef("--last cannot be used with --origin, --since or --until")
	}
	if _, err := path.Match(ask.Topic, ""); err != nil {
		return usagef("--topic %q: %v", ask.Topic, err)
	}
	if ask.Selection, err = chosen.selection(cmd); err != nil {
		return err
	}
	if ask.HasPeriod() && ask.Until.IsZero() { // all hosts must compare the same period
		ask.Until = time.Now().UTC().Truncate(time.Millisecond)
	}
	p, err := reconcileSelection(cmd, ctl, ask)
	if err != nil {
		return err
	}
	p.planRepairs(cmd)
	return errors.Join(printAs(cmd, asJSON, p, printProof), p.judge())
}

// describeCounts returns a text such as "5 missing" for each verdict, in the order of their names.
func describeCounts(counts map[edge.Verdict]int64) (texts []string) {
	for _, v := range slices.Sorted(maps.Keys(counts)) {
		texts = append(texts, fmt.Sprintf("%d %s", counts[v], v))
	}
	return texts
}

func printReconciliation(out io.Writer, r upstream.Reconciliation) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "edge %s\nUPSTREAM\tQUEUE\tFROM\tTO\tHERE\tTHERE\tPENDING\tRESULT\n", r.Edge)
	for _, c := range r.Queues {
		result := describeCounts(c.Counts)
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
