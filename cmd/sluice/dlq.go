package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
)

func newDLQ(s streams) *cobra.Command {
	cmd := group("dlq", "Manage the dead letters of routes: messages that an upstream rejected permanently",
		"  sluice dlq list\n  sluice dlq show 7\n  sluice dlq replay --topic orders\n  sluice dlq drop 7")
	cmd.AddCommand(newDLQList(), newDLQShow(), newDLQReplay(), newDLQDrop(s))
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
	cmd.Flags().StringVar(&f.chosen.Upstream, "upstream", "", "only dead letters of the upstream `NAME`")
	cmd.Flags().StringVar(&f.chosen.Topic, "topic", "", "only topics that match `PATTERN`")
	cmd.Flags().StringVar(&f.chosen.Key, "key", "", "only messages with this blocked ordering `KEY`")
	cmd.Flags().StringVar(&f.chosen.Reason, "reason", "", "only dead letters whose reason contains `TEXT`")
	return f
}

// choose adds the IDs in args to the selection, and checks that it is either narrowed or --all.
func (f *letterFlags) choose(verb string, args []string) error {
	for _, arg := range args {
		id, err := strconv.ParseInt(arg, 10, 64)
		if err != nil {
			return usagef("%q is not a dead letter ID; see 'sluice dlq list'", arg)
		}
		f.chosen.IDs = append(f.chosen.IDs, id)
	}
	c := f.chosen
	if narrowed := len(args) > 0 || c.Upstream+c.Topic+c.Key+c.Reason != ""; f.all == narrowed {
		return usagef("select the dead letters to %s either with IDs and filters or with --all", verb)
	}
	return nil
}

// do has the sidecar list, replay or drop the selected letters.
func (f *letterFlags) do(ctx context.Context, verb string) (letters []deadletters.Letter, err error) {
	err = f.call(ctx, http.MethodPost, "/v1/dlq/"+verb, f.chosen, &letters)
	if err == nil && len(letters) == 0 {
		err = f.checkNames(ctx)
	}
	return letters, err
}

// checkNames returns an error if --upstream or --topic names nothing that the sidecar forwards or keeps a backlog for.
func (f *letterFlags) checkNames(ctx context.Context) error {
	upstream, pattern := f.chosen.Upstream, f.chosen.Topic
	if upstream+pattern == "" {
		return nil
	}
	var status lanes.Status
	if err := f.call(ctx, http.MethodGet, "/v1/upstreams", nil, &status); err != nil {
		return err
	}
	var upstreams, topics []string
	for _, u := range status.Upstreams {
		upstreams = append(upstreams, u.Name, u.TransferTo)
	}
	for _, l := range status.Lanes {
		topics = append(topics, l.Topic)
	}
	for _, o := range status.Orphans {
		upstreams, topics = append(upstreams, o.Upstream), append(topics, o.Topic)
	}
	if upstream != "" && !slices.Contains(upstreams, upstream) {
		return usagef("no upstream %q is configured; see 'sluice upstream list'", upstream)
	}
	if pattern != "" && !slices.ContainsFunc(topics, func(topic string) bool { matches, _ := path.Match(pattern, topic); return matches }) {
		return usagef("no forwarded topic matches %q; 'sluice status --all' lists the topics", pattern)
	}
	return nil
}

// checkDropped returns an error if an ID, a key or a reason has selected nothing.
func (f *letterFlags) checkDropped(dropped []deadletters.Letter) error {
	ids := map[int64]bool{}
	for _, l := range dropped {
		ids[l.ID] = true
	}
	for _, id := range f.chosen.IDs {
		if !ids[id] {
			return fmt.Errorf("dead letter %d does not match the filters, and was not dropped", id)
		}
	}
	if len(dropped) == 0 && f.chosen.Key+f.chosen.Reason != "" {
		return errors.New("no dead letter matches; see 'sluice dlq list'")
	}
	return nil
}

func newDLQList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List dead letters and the messages that they block, oldest first", Args: cobra.NoArgs,
		Example: "  sluice dlq list\n  sluice dlq list --topic 'orders*' --json",
	}
	f, asJSON := addLetterFlags(cmd), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		letters, err := f.do(cmd.Context(), "list")
		switch {
		case err != nil:
			return err
		case *asJSON:
			return printJSON(cmd.OutOrStdout(), letters)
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
	if time.Now().Before(l.RetryUntil) {
		return "tried again until " + l.RetryUntil.Format(time.RFC3339) + ": " + l.Reason
	}
	return cmp.Or(l.Reason, "-")
}

func newDLQShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show ID", Short: "Show a dead letter's origin, rejection reason and content", Args: cobra.ExactArgs(1),
		Example: "  sluice dlq show 7\n  sluice dlq show 7 --body > rejected.bin",
	}
	ctl, asJSON := addControlFlags(cmd), cmd.Flags().Bool("json", false, "print JSON, with the body exactly as stored, in Base64")
	bodyOnly := cmd.Flags().Bool("body", false, "print only the body, complete and decompressed")
	cmd.MarkFlagsMutuallyExclusive("json", "body")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var c deadletters.Contents
		if err := ctl.call(cmd.Context(), http.MethodGet, "/v1/dlq/"+url.PathEscape(args[0]), nil, &c); err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), c)
		}
		if plain, err := message.Decompress(c.SysFlag, c.Body, 256<<20); err == nil {
			c.Body = plain
		} else {
			cmd.PrintErrln("sluice: cannot decompress the body; showing it as stored:", err)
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
		Use: "replay [ID...]", Short: "Send dead letters again, each to the upstream that rejected it",
		Long: `Send dead letters again, each to the upstream that rejected it. The messages that they block follow.

The process retries until the upstream responds, even across restarts. The command fails if a
message is rejected again, or is not delivered within --wait.`,
		Example: "  sluice dlq replay 7 8\n  sluice dlq replay --upstream core --reason 'too large'\n  sluice dlq replay --all --wait 0",
	}
	f, wait := addLetterFlags(cmd), durationFlag(cmd, "wait", 30*time.Second, "how long to wait for delivery; 0 returns at once")
	asJSON := addJSONFlag(cmd)
	cmd.Flags().BoolVar(&f.all, "all", false, "all dead letters")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.choose("replay", args); err != nil {
			return err
		}
		letters, err := f.do(cmd.Context(), "replay")
		replayed := int(messagesIn(letters))
		switch {
		case err != nil:
			return err
		case len(letters) == 0 && !f.all:
			return errors.New("no dead letter matches; a blocked message is sent when the dead letter with its key is replayed or dropped")
		case *wait <= 0:
			return printOutcome(cmd, *asJSON, replayOutcome{Replayed: replayed, Remaining: letters}, "%d to be replayed", replayed)
		}
		left, err := awaitReplay(cmd.Context(), f.controlFlags, letters, time.Now().Add(*wait))
		if err != nil {
			return err
		}
		return reportReplay(cmd, *asJSON, replayOutcome{replayed, max(replayed-int(messagesIn(left)), 0), left})
	}
	return cmd
}

type replayOutcome struct {
	Replayed  int                  `json:"replayed"`
	Delivered int                  `json:"delivered"`
	Remaining []deadletters.Letter `json:"remaining"`
}

// awaitReplay waits until no replayed letter is in flight or the time is up, and returns those that remain.
func awaitReplay(ctx context.Context, ctl *controlFlags, replayed []deadletters.Letter, until time.Time) ([]deadletters.Letter, error) {
	ours := map[int64]bool{}
	for _, l := range replayed {
		ours[l.ID] = true
	}
	bundles := slices.DeleteFunc(slices.Clone(replayed), func(l deadletters.Letter) bool { return l.More == 0 })
	unpacked := func(l deadletters.Letter) bool {
		return slices.ContainsFunc(bundles, func(b deadletters.Letter) bool {
			return l.Upstream == b.Upstream && l.Topic == b.Topic && l.Queue == b.Queue && b.Offset <= l.Offset && l.Offset <= b.Last
		})
	}
	backoff := wake.Backoff{Min: 20 * time.Millisecond, Max: time.Second}
	for {
		var left []deadletters.Letter
		if err := ctl.call(ctx, http.MethodPost, "/v1/dlq/list", deadletters.Selection{}, &left); err != nil {
			return nil, err
		}
		left = slices.DeleteFunc(left, func(l deadletters.Letter) bool { return !ours[l.ID] && !unpacked(l) })
		if !time.Now().Before(until) || !slices.ContainsFunc(left, func(l deadletters.Letter) bool { return l.State == deadletters.Replaying }) {
			return left, nil
		}
		time.Sleep(backoff.Next())
	}
}

// reportReplay prints the outcome, and returns an error unless every letter is delivered or waits for its due time.
func reportReplay(cmd *cobra.Command, asJSON bool, o replayOutcome) error {
	if err := printOutcome(cmd, asJSON, o, "%d of %d delivered", o.Delivered, o.Replayed); err != nil {
		return err
	}
	left := o.Remaining
	if i := slices.IndexFunc(left, func(l deadletters.Letter) bool { return l.State == deadletters.Refused }); i >= 0 {
		return fmt.Errorf("dead letter %d was refused again: %s", left[i].ID, left[i].Reason)
	}
	if slices.ContainsFunc(left, func(l deadletters.Letter) bool { return l.State != deadletters.Delayed }) {
		return errors.New("not delivered yet; the process keeps retrying, and 'sluice status' shows why it waits")
	}
	if len(left) > 0 && !asJSON {
		cmd.Printf("%d delayed, to be sent when due\n", len(left))
	}
	return nil
}

func newDLQDrop(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "drop [ID...]", Short: "Drop dead letters permanently",
		Long:    "Drop dead letters permanently. Each leaves a gap record. The messages that they blocked are then\nsent, unless you name their IDs too or give --held.",
		Example: "  sluice dlq drop 7\n  sluice dlq drop --key pump-3 --held   # also the messages that it blocks\n  sluice dlq drop --all",
	}
	f, asJSON, user := addLetterFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.Flags().BoolVar(&f.all, "all", false, "all dead letters")
	held := cmd.Flags().Bool("held", false, "also drop messages that are blocked, delayed or being replayed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && !*held {
			f.chosen.State = deadletters.Refused
		}
		if err := f.choose("drop", args); err != nil {
			return err
		}
		if !user.yes {
			matching, err := f.do(cmd.Context(), "list")
			if err != nil {
				return err
			}
			if err := user.confirmLoss("Permanently drop the selected dead letters?", func() loss { return loss{messages: messagesIn(matching)} }); err != nil {
				return err
			}
		}
		letters, err := f.do(cmd.Context(), "drop")
		if err != nil {
			return err
		}
		return errors.Join(printOutcome(cmd, *asJSON, letters, "%d dropped", messagesIn(letters)), f.checkDropped(letters))
	}
	return cmd
}

func messagesIn(letters []deadletters.Letter) (n int64) {
	for i := range letters {
		n += 1 + int64(letters[i].More)
	}
	return n
}
