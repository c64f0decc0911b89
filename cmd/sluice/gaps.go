package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	ledger "github.com/sluicemq/sluice/upstream/streams"
)

func newGaps() *cobra.Command {
	var asJSON bool
	var stream, dir string
	cmd := &cobra.Command{
		Use:   "gaps",
		Short: "Show which messages a sidecar or a broker's routes have dropped, and why",
		Long: "Show the newest gap records, and the totals since the store was created.\n" +
			"Every record is also forwarded upstream, in the topic " + ledger.GapTopic + ".",
		Example: "  sluice gaps\n  sluice gaps --stream telemetry --json\n  sluice gaps --dir /mnt/card/sluice/sidecar",
		Args:    cobra.NoArgs,
	}
	ctl := addControlFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with all fields")
	cmd.Flags().StringVar(&stream, "stream", "", "only gaps of the stream `NAME`")
	cmd.Flags().StringVar(&dir, "dir", "", "read the store in `DIR`, without a running sidecar")
	cmd.MarkFlagsMutuallyExclusive("dir", "data", "instance")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		var report ledger.Gaps
		if dir != "" {
			report, err = ledger.ReadGaps(dir)
		} else {
			err = ctl.call(cmd.Context(), http.MethodGet, "/v1/gaps", nil, &report)
		}
		if err != nil {
			return err
		}
		if stream != "" {
			report.Gaps = slices.DeleteFunc(report.Gaps, func(g ledger.Gap) bool { return g.Stream != stream })
			maps.DeleteFunc(report.Lost, func(name string, _ map[ledger.Cause]ledger.Loss) bool { return name != stream })
			if len(report.Gaps) == 0 && !slices.Contains(report.Streams, stream) {
				return usagef("there is no stream %q; the streams are %s", stream, strings.Join(report.Streams, ", "))
			}
		}
		if asJSON {
			return printJSONLine(cmd.OutOrStdout(), report)
		}
		return printGaps(cmd.OutOrStdout(), report)
	}
	return cmd
}

func printGaps(out io.Writer, report ledger.Gaps) error {
	if len(report.Gaps)+len(report.Lost) == 0 {
		return printLine(out, "no gaps")
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "GAP\tTIME\tSTREAM\tQUEUE\tOFFSETS\tMESSAGES\tBYTES\tCAUSE\tMISSED BY\tSTORED")
	for _, g := range report.Gaps {
		number, queue, offsets, reader := "open", "-", "-", cmp.Or(g.Upstream, "-")
		if g.Number > 0 {
			number = strconv.FormatInt(g.Number, 10)
		}
		if g.Topic != "" {
			queue = fmt.Sprintf("%s/%d", g.Topic, g.Queue)
		}
		if g.Input != "" {
			queue, reader = cmp.Or(printable(g.Topic), "-"), strings.TrimSpace("input "+g.Input+" "+printable(g.Source))
		}
		if g.To > g.From {
			offsets = fmt.Sprintf("%d-%d", g.From, g.To-1)
		}
		if g.Group != "" {
			reader = "group " + g.Group
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", number, g.Time.Format(time.RFC3339), printable(g.Stream), printable(queue), offsets,
			givenUp(g.Count, g.Arrived), countOrUnknown(g.Bytes), printable(string(g.Cause)), printable(reader), storedPeriod(&g))
	}
	if report.Truncated {
		fmt.Fprintln(w, "truncated: older records count in the totals, and are in the topic", ledger.GapTopic)
	}
	fmt.Fprintln(w, "\nIN ALL\tCAUSE\tMESSAGES\tBYTES")
	for _, stream := range slices.Sorted(maps.Keys(report.Lost)) {
		for _, cause := range slices.Sorted(maps.Keys(report.Lost[stream])) {
			l := report.Lost[stream][cause]
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", printable(stream), printable(string(cause)), givenUp(l.Messages, l.Arrived), countOrUnknown(l.Bytes))
		}
	}
	return w.Flush()
}

// storedPeriod returns when the messages of a gap were stored, rounded outwards to seconds.
func storedPeriod(g *ledger.Gap) string {
	if g.StoredFrom.IsZero() {
		return "unknown"
	}
	return g.StoredFrom.Format(time.RFC3339) + " to " + g.StoredTo.Add(time.Second-1).Format(time.RFC3339)
}

func givenUp(messages, arrived int64) string {
	if messages > 0 && arrived > 0 {
		return fmt.Sprintf("%d (%d arrived)", messages, arrived)
	}
	return countOrUnknown(messages)
}

// countOrUnknown formats an amount of a gap record, in which 0 means unknown.
func countOrUnknown(n int64) string {
	if n == 0 {
		return "unknown"
	}
	return strconv.FormatInt(n, 10)
}
