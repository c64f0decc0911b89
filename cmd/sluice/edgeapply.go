package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/text/textfile"
	"github.com/sluicemq/sluice/internal/text/units"
)

// rolloutFlags are the flags of the commands that start a roll-out.
type rolloutFlags struct {
	cmd     *cobra.Command
	reach   *reach
	user    *confirmer
	asJSON  *bool
	noWait  bool
	rollout fleet.Rollout
}

func addRolloutFlags(cmd *cobra.Command, s streams, defaultWave string) *rolloutFlags {
	f := &rolloutFlags{cmd: cmd, reach: addReachFlags(cmd, s), user: addYesFlag(cmd, s), asJSON: addJSONFlag(cmd)}
	cmd.Flags().IntVar(&f.rollout.Wave, "wave", 0, "change `N` edges at a time, at most 1000; default: "+defaultWave)
	cmd.Flags().BoolVar(&f.rollout.AllowDrop, "allow-drop", false, "allow a change that drops messages, filters them or stops forwarding a topic")
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, "return once the core has the roll-out")
	return f
}

func newEdgeApply(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply FILE --edges PATTERN",
		Short: "Lay a configuration file over that of edges, in waves",
		Long: `Roll out an overlay: a file that sets streams, routes, downlinks, rates, budgets or the log level on top of each edge's
own configuration. It replaces the edge's earlier overlay. The edges must have sidecar.remote: manage.

The core runs the roll-out, also after this command has ended, and for edges that return or join later. An edge
checks the file, and rolls it back if it does harm. The first such failure stops a running roll-out. Once that is
done or waiting, a failure concerns only its edge.

Exit codes: 0 all connected edges that allow it have the file; 1 the roll-out has stopped, no edge allows it, or
--dry-run has reached none; 2 the file is invalid, or --dry-run has found an edge that would reject it.`,
		Example: "  sluice edge apply shops.yaml --edges 'shop-*' --dry-run -c core.yaml\n  sluice edge apply shops.yaml --edges 'shop-*,!shop-7' --wave 10 --yes -c core.yaml",
		Args:    cobra.ExactArgs(1),
	}
	f := addRolloutFlags(cmd, s, "one, and then four times those that are done")
	cmd.Flags().StringSliceVar(&f.rollout.Edges, "edges", nil, "the ids or `PATTERNS` of the edges; * matches any characters, and ! before one excludes it")
	dryRun := cmd.Flags().Bool("dry-run", false, "show what would change at each connected edge, and change nothing")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(f.rollout.Edges) == 0 {
			return usagef("name the edges with --edges; '*' means all")
		}
		for i, pattern := range f.rollout.Edges {
			f.rollout.Edges[i] = strings.TrimSpace(pattern)
		}
		if f.rollout.Text, err = readOverlay(args[0]); err == nil {
			err = f.rollout.Check()
		}
		if err != nil {
			return usageError{err}
		}
		return f.reach.with(cmd, func(ctx context.Context, c *client.Client) error {
			view, err := viewFleet(ctx, c, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			edges := view.edgesOf(&f.rollout)
			for _, pattern := range f.rollout.Edges {
				ids, excludes := strings.CutPrefix(pattern, enroll.Except)
				if excludes && !slices.ContainsFunc(view.edges, matchingID(ids)) {
					cmd.PrintErrf("warning: %q excludes no listed edge\n", pattern)
				} else if !excludes && !slices.ContainsFunc(edges, matchingID(ids)) {
					cmd.PrintErrf("warning: no listed edge matches %q; only edges that join later would get the file\n", pattern)
				}
			}
			if *dryRun {
				return f.preview(ctx, c, edges)
			}
			return f.start(ctx, c, view, fmt.Sprintf("Apply %s to %s, and to those that join later?", args[0], nameEdges(edges)))
		})
	}
	return cmd
}

func readOverlay(file string) (string, error) {
	text, err := configs.Loader{File: file}.Read()
	if err != nil {
		return "", err
	}
	if text, err = textfile.Decode(text); err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	if strings.TrimSpace(string(text)) == "" {
		return "", fmt.Errorf("%s is empty; for an overlay that sets nothing, write {}", file)
	}
	return string(text), configs.Overlay{Name: file, Text: string(text)}.Check()
}

func newEdgeRollback(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollback [VERSION]",
		Short: "Take a roll-out back",
		Long: `Take back a roll-out of 'sluice edge apply', by default the newest that has not been taken back. If it is running, it ends.
Each edge that has its file returns to the previous overlay, or to its own configuration. Offline edges do so on contact.
This is a roll-out too, with the same checks, but a failure at one edge does not stop the others.`,
		Example: "  sluice edge rollback -c core.yaml\n  sluice edge rollback 7 --yes",
		Args:    cobra.MaximumNArgs(1),
	}
	f := addRolloutFlags(cmd, s, "1000")
	cmd.RunE = f.reach.runE(func(ctx context.Context, c *client.Client, args []string) error {
		view, err := viewFleet(ctx, c, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		undone := view.rollouts.Latest()
		if len(args) > 0 {
			undone = view.rollouts.Find(args[0])
		}
		if len(args) == 0 && slices.ContainsFunc(view.edges, func(e fleet.Edge) bool { return e.ConfigHeld && !e.Revoked }) {
			return usagef("an edge has followed a roll-out that the core has lost, so the newest in 'sluice edge rollouts' may not be your last; name the version")
		}
		if undone == nil || undone.Undoes != "" {
			return errors.New("there is no such roll-out of a file to take back; see 'sluice edge rollouts'")
		}
		f.rollout.Undoes = undone.Version
		return f.start(ctx, c, view, fmt.Sprintf("Take back roll-out %s from %s?", undone.Version, strings.Join(undone.Edges, ",")))
	})
	return cmd
}

func (f *rolloutFlags) start(ctx context.Context, c *client.Client, before fleetView, question string) error {
	if err := f.user.confirm(question); err != nil {
		return err
	}
	master, err := anyMaster(ctx, c)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, edgeCallTimeout)
	defer cancel()
	started, err := master.StartRollout(limited, f.rollout)
	if err != nil {
		return err
	}
	if f.noWait || !*f.asJSON {
		err = printOutcome(f.cmd, *f.asJSON, started, "started roll-out %s: %s for %s", started.Version, changeOf(&started), strings.Join(started.Edges, ","))
	}
	if f.noWait || err != nil {
		return err
	}
	all := before.rollouts.Merge(fleet.Rollouts{&started})
	return f.follow(ctx, c, all.Progress(all.Find(string(started.Version)), before.edges))
}

// nameEdges returns the number of edges and their first ids.
func nameEdges(edges []fleet.Edge) string {
	var ids []string
	for _, e := range edges {
		ids = append(ids, e.ID)
	}
	return nameIDs(ids)
}

func nameIDs(ids []string) string { return cmp.Or(units.Names(ids), "no edge") }
