package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/deadletters"
)

func newDLQ() *cobra.Command {
	cmd := group("dlq", "List, show, replay and drop the messages that upstreams refused for good",
		"  sluice dlq list\n  sluice dlq show 7\n  sluice dlq replay --topic orders\n  sluice dlq drop 7")
	cmd.AddCommand(newDLQList(), newDLQShow(), newDLQReplay(), newDLQDrop())
	return cmd
}

// letterFlags choose dead letters of a running sidecar.
type letterFlags struct {
	*controlFlags
	chosen deadletters.Selection
	all    bool
}

func addLetterFlags(cmd *cobra.Command) *letterFlags {
	f := &letterFlags{controlFlags: addControlFlags(cmd)}
	cmd.Flags().StringVar(&f.chosen.Upstream, "upstream", "", "only the letters of the upstream with this `NAME`")
	cmd.Flags().StringVar(&f.chosen.Topic, "topic", "", "only those of topics that match `PATTERN`")
	cmd.Flags().StringVar(&f.chosen.Key, "key", "", "only those with this blocked ordering `KEY`")
	cmd.Flags().StringVar(&f.chosen.Reason, "reason", "", "only those whose reason has this `TEXT` in it")
	return f
}

// do has the sidecar list, replay or drop the letters that arguments and flags choose.
func (f *letterFlags) do(ctx context.Context, verb string, args []string) (letters []deadletters.Letter, err error) {
	for _, arg := range args {
		id, err := strconv.ParseInt(arg, 10, 64)
		if err != nil {
			return nil, usagef("%q is not the number of a dead letter; see 'sluice dlq list'", arg)
		}
		f.chosen.IDs = append(f.chosen.IDs, id)
	}
	c := f.chosen
	if narrowed := len(args) > 0 || c.Upstream+c.Topic+c.Key+c.Reason != ""; verb != "list" && f.all == narrowed {
		return nil, usagef("say which letters to %s: either by numbers and filters, or --all", verb)
	}
	err = f.call(ctx, http.MethodPost, "/v1/dlq/"+verb, f.chosen, &letters)
	return letters, err
}

func newDLQList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List dead letters and the messages held behind them, oldest first", Args: cobra.NoArgs,
		Example: "  sluice dlq list\n  sluice dlq list --topic 'orders*' --json",
	}
	f, asJSON := addLetterFlags(cmd), cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		letters, err := f.do(cmd.Context(), "list", nil)
		switch {
		case err != nil:
			return err
		case *asJSON:
			return printIndented(cmd.OutOrStdout(), letters)
		case len(letters) == 0:
			cmd.Println("no dead letters")
			return nil
		}
		rows := [][]any{{"ID", "STATE", "UPSTREAM", "TOPIC", "KEY", "BYTES", "PARKED", "REASON"}}
		for _, l := range letters {
			rows = append(rows, []any{l.ID, l.State, l.Upstream, l.Topic, cmp.Or(l.Key, "-"), l.Bytes, l.ParkedAt.Format(time.RFC3339), letterReason(&l)})
		}
		return table(cmd.OutOrStdout(), rows)
	}
	return cmd
}

// letterReason says why the store has a letter.
func letterReason(l *deadletters.Letter) string {
	if l.State == deadletters.Delayed {
		return "due at " + l.Due.Format(time.RFC3339)
	}
	return cmp.Or(l.Reason, "-")
}

func printIndented(w io.Writer, v any) error { return printJSON(w, v) }

func newDLQShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show ID", Short: "Show one dead letter: where it is from, why it was refused, and what it says", Args: cobra.ExactArgs(1),
		Example: "  sluice dlq show 7\n  sluice dlq show 7 --body > refused.bin",
	}
	ctl, asJSON := addControlFlags(cmd), cmd.Flags().Bool("json", false, "print JSON, with the body exactly as stored, in Base64")
	bodyOnly := cmd.Flags().Bool("body", false, "print nothing but the whole body, decompressed")
	cmd.MarkFlagsMutuallyExclusive("json", "body")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var c deadletters.Contents
		if err := ctl.call(cmd.Context(), http.MethodGet, "/v1/dlq/"+url.PathEscape(args[0]), nil, &c); err != nil {
			return err
		}
		if *asJSON {
			return printIndented(cmd.OutOrStdout(), c)
		}
		if plain, err := message.Decompress(c.SysFlag, c.Body, 256<<20); err == nil {
			c.Body = plain
		} else {
			cmd.PrintErrln("the body is shown as stored:", err)
		}
		if *bodyOnly {
			_, err := cmd.OutOrStdout().Write(c.Body)
			return err
		}
		return table(cmd.OutOrStdout(), letterRows(&c))
	}
	return cmd
}

func letterRows(c *deadletters.Contents) [][]any {
	const mostBody = 512
	rows := [][]any{
		{"letter", c.ID}, {"state", c.State}, {"upstream", c.Upstream},
		{"origin", fmt.Sprintf("topic %s, queue %d, offset %d", c.Topic, c.Queue, c.Offset)}, {"key", cmp.Or(c.Key, "-")},
		{"born", c.BornAt.Format(time.RFC3339)}, {"parked", c.ParkedAt.Format(time.RFC3339)},
		{"refusals", c.Refusals}, {"reason", letterReason(&c.Letter)},
	}
	for _, name := range slices.Sorted(maps.Keys(c.Properties)) {
		rows = append(rows, []any{"property", fmt.Sprintf("%q = %q", name, c.Properties[name])})
	}
	body := fmt.Sprintf("%q", c.Body[:min(len(c.Body), mostBody)])
	if len(c.Body) > mostBody {
		body += fmt.Sprintf("... (--body prints all %d bytes)", len(c.Body))
	}
	return append(rows, []any{"body", body})
}

func newDLQReplay() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replay [ID...]", Short: "Send dead letters again, each to the upstream that refused it",
		Long: `Send dead letters again, each to the upstream that refused it. Messages held behind them follow.

The sidecar goes on trying until the upstream answers, also across restarts. The command fails
when a letter is refused again, or is not delivered within --wait.`,
		Example: "  sluice dlq replay 7 8\n  sluice dlq replay --upstream core --reason 'too large'\n  sluice dlq replay --all --wait 0",
	}
	f, wait := addLetterFlags(cmd), durationFlag(cmd, "wait", 30*time.Second, "how long to wait for the outcome; 0: not at all")
	cmd.Flags().BoolVar(&f.all, "all", false, "every refused letter")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		letters, err := f.do(cmd.Context(), "replay", args)
		switch {
		case err != nil:
			return err
		case len(letters) == 0 && !f.all:
			return errors.New("no refused letter matches; a held one follows when the letter that blocks its key is replayed or dropped")
		case *wait <= 0:
			cmd.Printf("%d to be replayed\n", len(letters))
			return nil
		}
		return awaitReplay(cmd, f.controlFlags, letters, time.Now().Add(*wait))
	}
	return cmd
}

func awaitReplay(cmd *cobra.Command, ctl *controlFlags, replayed []deadletters.Letter, until time.Time) error {
	ours := map[int64]bool{}
	for _, l := range replayed {
		ours[l.ID] = true
	}
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		var left []deadletters.Letter
		if err := ctl.call(cmd.Context(), http.MethodPost, "/v1/dlq/list", deadletters.Selection{}, &left); err != nil {
			return err
		}
		left = slices.DeleteFunc(left, func(l deadletters.Letter) bool { return !ours[l.ID] })
		if time.Now().Before(until) && slices.ContainsFunc(left, func(l deadletters.Letter) bool { return l.State == deadletters.Replaying }) {
			time.Sleep(pause)
			continue
		}
		cmd.Printf("%d of %d delivered\n", len(replayed)-len(left), len(replayed))
		if i := slices.IndexFunc(left, func(l deadletters.Letter) bool { return l.State == deadletters.Refused }); i >= 0 {
			return fmt.Errorf("letter %d was refused again: %s", left[i].ID, left[i].Reason)
		} else if len(left) > 0 && !slices.ContainsFunc(left, func(l deadletters.Letter) bool { return l.State != deadletters.Delayed }) {
			cmd.Printf("%d delayed, to be sent when due\n", len(left))
		} else if len(left) > 0 {
			return errors.New("the sidecar goes on trying; 'sluice status' says what it waits for")
		}
		return nil
	}
}

func newDLQDrop() *cobra.Command {
	cmd := &cobra.Command{
		Use: "drop [ID...]", Short: "Give up dead letters for good; messages held behind them go on",
		Long:    "Give up dead letters for good. Each leaves a gap record. Messages held behind them are then sent,\nunless they are named by number or --held is given.",
		Example: "  sluice dlq drop 7\n  sluice dlq drop --key pump-3 --held   # and all that waits behind it\n  sluice dlq drop --all",
	}
	f := addLetterFlags(cmd)
	cmd.Flags().BoolVar(&f.all, "all", false, "every refused letter")
	held := cmd.Flags().Bool("held", false, "also messages that are held, delayed or being replayed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && !*held {
			f.chosen.State = deadletters.Refused
		}
		letters, err := f.do(cmd.Context(), "drop", args)
		if err == nil {
			cmd.Printf("%d dropped\n", len(letters))
		}
		return err
	}
	return cmd
}
