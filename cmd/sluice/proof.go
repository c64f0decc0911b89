package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// A proof is the result of reconcile for a selection.
type proof struct {
	lanes.Selection
	Legs     []hostLeg `json:"legs"`
	Problems []string  `json:"problems,omitempty"` // what could not be asked
	Repairs  []string  `json:"repairs,omitempty"`  // commands
	Unrouted []string  `json:"unrouted,omitempty"` // topics whose comparison ends at the core
}

// A hostLeg is a leg with its start.
type hostLeg struct {
	Host   string `json:"host"`
	Remote bool   `json:"-"` // it is an edge that the core has called
	upstream.Leg
}

// coreHost stands for all broker groups. No edge can have this id.
const coreHost = "(core)"

// add adds a host's legs. Those of the broker groups are summed.
func (p *proof) add(host string, remote bool, legs []upstream.Leg) {
	for _, l := range legs {
		i := slices.IndexFunc(p.Legs, func(o hostLeg) bool {
			return o.Origin == l.Origin && o.Host == host && o.Upstream == l.Upstream && o.Topic == l.Topic
		})
		if i < 0 {
			p.Legs = append(p.Legs, hostLeg{host, remote, l})
			continue
		}
		sum := &p.Legs[i]
		for v, n := range l.Counts {
			sum.Counts[v] += n
		}
		sum.Examples = append(sum.Examples, l.Examples...)
		sum.Problems = slices.Compact(append(sum.Problems, l.Problems...))
	}
}

// failed returns the test for the verdicts that give exit code 1. Without a period, a dead letter or a gap record accounts for its message.
func (p *proof) failed() func(edge.Verdict) bool {
	if p.HasPeriod() {
		return edge.Verdict.Failed
	}
	return edge.Verdict.Wrong
}

// planRepairs sets the commands that bring back what is missing, with the flags by which cmd has found its process.
func (p *proof) planRepairs(cmd *cobra.Command) {
	var process string
	for _, name := range []string{"config", "data", "instance", "namesrv", "access-key", "secret-key-file"} {
		if flag := cmd.Flag(name); flag.Changed {
			process += " --" + name + " " + shell.Quote(flag.Value.String())
		}
	}
	period := " --since first"
	if !p.Since.IsZero() {
		period = " --since " + p.Since.Format(time.RFC3339Nano)
	}
	if !p.Until.IsZero() {
		period += " --until " + p.Until.Format(time.RFC3339Nano)
	}
	for _, l := range p.Legs {
		where := " --topic " + shell.Quote(l.Topic) + process
		if l.Remote {
			where = " --edge " + shell.Quote(l.Host) + where
		}
		// The spool may still have the message of a dead letter that was dropped.
		if l.Counts[edge.Missing]+l.Counts[edge.Earlier] > 0 || l.Table && l.Counts[edge.Dropped] > 0 {
			origin := cmp.Or(l.Origin, p.Origin)
			if origin != "" {
				origin = " --origin " + shell.Quote(origin)
			}
			p.Repairs = append(p.Repairs, "sluice upstream replay "+shell.Quote(l.Upstream)+origin+period+where)
		}
		if l.Counts[edge.Parked] > 0 {
			p.Repairs = append(p.Repairs, "sluice dlq replay --upstream "+shell.Quote(l.Upstream)+where)
		}
	}
}

func printProof(out io.Writer, p *proof) error {
	var table, details strings.Builder
	for _, l := range p.Legs {
		result := describeCounts(l.Counts)
		if len(l.Problems) > 0 {
			result = append(result, "incomplete")
		}
		origin := cmp.Or(l.Origin, "all")
		if l.Origin == "" && l.Host != coreHost {
			origin = l.Host
		}
		cells := []string{origin, l.Topic, l.Host, l.Upstream, cmp.Or(strings.Join(result, ", "), "no messages")}
		for i := range cells {
			cells[i] = printable(cells[i])
		}
		table.WriteString(strings.Join(cells, "\t") + "\n")

		leg := fmt.Sprintf("%s of %s, from %s to %s", cells[1], cells[0], cells[2], cells[3])
		for _, e := range l.Examples {
			fmt.Fprintf(&details, "%s: %s: %s %s\n", leg, printable(string(e.Verdict)), e.Time.UTC().Format("2006-01-02T15:04:05.000Z"), printable(e.ID))
		}
		if more := l.Count(edge.Verdict.Failed) - int64(len(l.Examples)); more > 0 {
			fmt.Fprintf(&details, "%s: %d are not listed by id\n", leg, more)
		}
		for _, problem := range l.Problems {
			fmt.Fprintf(&details, "%s: %s\n", leg, printable(oneLine(problem)))
		}
	}
	for _, problem := range p.Problems {
		fmt.Fprintln(&details, printable(oneLine(problem)))
	}
	if len(p.Unrouted) > 0 {
		fmt.Fprintln(&details, "checked only as far as the core, where no chosen route forwards them:", printable(strings.Join(p.Unrouted, ", ")))
	}
	if len(p.Repairs) > 0 {
		fmt.Fprintln(&details, "To repair, run:")
	}
	for _, repair := range p.Repairs {
		fmt.Fprintln(&details, "  "+printable(repair))
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if len(p.Legs) > 0 {
		_, _ = fmt.Fprint(w, "ORIGIN\tTOPIC\tFROM\tTO\tRESULT\n"+table.String()) // Flush returns the error
	}
	_, _ = fmt.Fprint(w, details.String())
	return w.Flush()
}

// judge is nil only if all that was selected is known to be in order.
func (p *proof) judge() error {
	var failed, open int64
	problems := len(p.Problems)
	for _, l := range p.Legs {
		failed += l.Count(p.failed())
		open += l.Count(edge.Verdict.Open)
		problems += len(l.Problems)
	}
	switch {
	case failed > 0:
		return fmt.Errorf("%s not upstream once and unchanged", messagesAre(failed))
	case open > 0:
		return fmt.Errorf("%w: %s pending or could not be compared", errUnchecked, messagesAre(open))
	case problems > 0:
		return errUnchecked
	}
	return nil
}

func messagesAre(n int64) string {
	if n == 1 {
		return "1 message is"
	}
	return messageCount(n) + " are"
}
