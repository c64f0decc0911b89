package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// rolloutPatience is how long a command waits for a core that does not respond, or for edges that were connected.
// After a fail-over, an idle edge takes up to a minute to come back.
const rolloutPatience = 90 * time.Second

// A fleetView is what all masters know about edges and roll-outs.
type fleetView struct {
	edges    []fleet.Edge
	rollouts fleet.Rollouts
	busy     bool // a wave is running
}

// viewFleet fails only if no master responds, and otherwise writes a warning about those that do not.
func viewFleet(ctx context.Context, c *client.Client, warnings io.Writer) (v fleetView, err error) {
	if _, err := anyMaster(ctx, c); err != nil {
		return v, err
	}
	warnAway(ctx, warnings, c)
	v.edges, _, err = listEdges(ctx, c, &where{}) // first, so that no failed edge is seen before its wave or its stop
	succeeded, failure := eachFleet(ctx, c, &where{}, func(call fleet.Caller) error {
		list, err := call.Rollouts(ctx, "")
		v.rollouts, v.busy = v.rollouts.Merge(list.Rollouts), v.busy || list.Busy
		return err
	})
	if err = cmp.Or(failure, err); err != nil && succeeded > 0 && len(v.edges) > 0 {
		return v, printLine(warnings, "warning: %v", err)
	}
	return v, err
}

func (v fleetView) edgesOf(r *fleet.Rollout) []fleet.Edge {
	return slices.DeleteFunc(slices.Clone(v.edges), func(e fleet.Edge) bool { return !r.Concerns(&e) })
}

// follow prints the progress of a roll-out until it has nothing more to do at the connected edges.
func (f *rolloutFlags) follow(ctx context.Context, c *client.Client, first fleet.Progress) error {
	var shown string
	version := first.Version
	reached := first.Done + first.Pending // the most edges that were not offline
	for active, pause := time.Now(), time.Duration(0); wake.Sleep(ctx, pause); {
		view, err := viewFleet(ctx, c, io.Discard)
		pause = time.Second/2 + time.Duration(len(view.edges))*time.Millisecond/2
		r := view.rollouts.Find(string(version))
		if err != nil || r == nil {
			if time.Since(active) > rolloutPatience || errcode.Is(err, protocol.NoPermission) {
				return errors.Join(fmt.Errorf("cannot follow roll-out %s, which continues at the core; see 'sluice edge rollouts'", version), err)
			}
			continue
		}
		p := view.rollouts.Progress(r, view.edges)
		if p.Counts() != shown && !*f.asJSON {
			f.cmd.Println(p.Counts())
		}
		if p.Counts() != shown || view.busy {
			shown, active = p.Counts(), time.Now()
		}
		settled := p.Done + p.Failed + p.Withheld
		reached = max(reached, settled+p.Pending)
		complete := p.Pending == 0 && (p.Finished || settled == reached && (p.Failed == 0 || p.Stop != nil))
		if complete || p.Stopped() && !view.busy || time.Since(active) > rolloutPatience {
			return f.conclude(p, view.edgesOf(r))
		}
	}
	return fmt.Errorf("interrupted; roll-out %s continues at the core, and 'sluice edge rollback' ends it", version)
}

func (f *rolloutFlags) conclude(p fleet.Progress, edges []fleet.Edge) error {
	skipped, managed := map[string][]string{}, false
	for _, e := range edges {
		why := e.Unmanaged()
		managed = managed || why == ""
		if why != "" {
			skipped[why] = append(skipped[why], e.ID)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(skipped)) {
		f.cmd.PrintErrf("skipped %s: %s\n", nameIDs(skipped[why]), why)
	}
	state := cmp.Or(map[string]string{"waiting": "is waiting for edges that return or join", "failed": "has failed"}[p.State], "is "+p.State)
	switch err := printOutcome(f.cmd, *f.asJSON, p, "roll-out %s %s", p.Version, state); {
	case p.Stopped() && p.Done > 0:
		return fmt.Errorf("edge %s: %s; the edges that have the file keep it until 'sluice edge rollback'", p.Stop.Edge, p.Stop.Cause)
	case p.Stop != nil:
		return fmt.Errorf("edge %s: %s", p.Stop.Edge, p.Stop.Cause)
	case p.Pending+p.Failed+p.Withheld > 0, p.State == "taken back":
		return errors.New("not all connected edges have it; see 'sluice edge rollouts' and 'sluice edge list'")
	case p.Skipped > 0 && !managed && p.Undoes == "":
		return errors.New("none of the edges can take it; they get it once they can")
	default:
		return err
	}
}

func changeOf(r *fleet.Rollout) string {
	if r.Undoes != "" {
		return "take back " + string(r.Undoes)
	}
	return "apply a file"
}

func newEdgeRollouts(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollouts [VERSION]",
		Short: "List roll-outs with their progress, or print the file of one",
		Long: `List the roll-outs, the newest first. With a VERSION or its number, print that roll-out's file.

An edge is pending while it waits for its wave or tests the file. It is skipped if it does not allow overlays, or
if its release is too old. The counts are those of today, so a replaced roll-out has no edge done.
'sluice edge list' shows the version of each edge.`,
		Example: "  sluice edge rollouts -c core.yaml\n  sluice edge rollouts 7 > shops.yaml",
		Args:    cobra.MaximumNArgs(1),
	}
	r, asJSON := addReachFlags(cmd, s), addJSONFlag(cmd)
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, args []string) error {
		view, err := viewFleet(ctx, c, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		if len(args) > 0 {
			one := view.rollouts.Find(args[0])
			if one == nil || one.Text == "" && !*asJSON {
				return fmt.Errorf("the core has no file of version %q; see 'sluice edge rollouts'", args[0])
			}
			one.Text = configs.RolloutFile(one.Text)
			return printText(cmd, *asJSON, view.rollouts.Progress(one, view.edges), func(p fleet.Progress) string { return p.Text })
		}
		var all []fleet.Progress
		for _, one := range view.rollouts {
			all = append(all, view.rollouts.Progress(one, view.edges))
		}
		return printAs(cmd, *asJSON, all, view.printRollouts)
	})
	return cmd
}

func (v fleetView) printRollouts(w io.Writer, all []fleet.Progress) error {
	if len(all) == 0 {
		return printLine(w, "no roll-outs")
	}
	rows, failures := [][]any{{"VERSION", "STARTED", "USER", "CHANGE", "EDGES", "STATE", "PROGRESS"}}, [][]any{{"VERSION", "FAILED AT", "CAUSE"}}
	for _, p := range all {
		rows = append(rows, []any{p.Version, p.Time.Format(time.RFC3339), p.User, changeOf(p.Rollout), nameIDs(p.Edges), p.State, p.Counts()})
		for _, failure := range p.Failures(v.edges) {
			failures = append(failures, []any{p.Version, failure.Edge, failure.Cause})
		}
	}
	return errors.Join(table(w, rows), furtherTable(w, failures))
}
