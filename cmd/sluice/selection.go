package main

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// selectionFlags are --origin, --since and --until.
type selectionFlags struct {
	origin       string
	since, until *positionFlag
}

func addSelectionFlags(cmd *cobra.Command) *selectionFlags {
	f := &selectionFlags{
		since: addPositionFlag(cmd, "since", "", "start at "+timeForms),
		until: addPositionFlag(cmd, "until", "", "end before "+timeForms),
	}
	cmd.Flags().StringVar(&f.origin, "origin", "", "only the messages that entered at the edge with this `ID`")
	return f
}

// selects reports whether a command has a flag with which it concerns all broker groups of a core.
func selects(cmd *cobra.Command) bool {
	changed := cmd.Flags().Changed
	return changed("origin") || changed("until") || changed("unchanged") || changed("since") && cmd.Name() == "reconcile"
}

// selection returns what the flags say. It fails for a period that ends before its start, or has not begun.
func (f *selectionFlags) selection(cmd *cobra.Command) (s lanes.Selection, _ error) {
	for _, name := range []string{"origin", "since", "until"} {
		if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" { // as from a script's unset variable
			return s, usagef("--%s is empty", name)
		}
	}
	s.Origin = f.origin
	if strings.Contains(s.Origin, "*") {
		return s, usagef("--origin takes one edge's id; leave it out for all")
	}
	if f.since.text != "" {
		if f.since.isZero() || f.since.UnixMilli() >= time.Now().UnixMilli() {
			return s, usagef("--since %s is not in the past", f.since.text)
		}
		s.Since = time.UnixMilli(f.since.UnixMilli()).UTC()
	}
	if f.until.Kind == timespan.Last {
		s.Until = time.Now().UTC().Truncate(time.Millisecond)
	} else if f.until.text != "" {
		s.Until = time.UnixMilli(f.until.UnixMilli()).UTC()
	}
	if f.until.text != "" && f.since.Kind == timespan.AtTime && !s.Until.After(s.Since) {
		return s, usagef("--until %s is not after the period's start", f.until.text)
	}
	return s, nil
}

// atCore reports whether a command with a selection is for a core, and not for one sidecar.
func (f *controlFlags) atCore(ctx context.Context) bool {
	if edgeOf(f.cmd) != nil {
		return false
	}
	var report monitor.Report
	return f.cmd.Flags().Changed("namesrv") || f.callLocal(ctx, http.MethodGet, "/v1/status", nil, &report) != nil || report.Sidecar == nil
}

// withCore runs use with a client of the core that the command's flags select.
func (f *controlFlags) withCore(use func(context.Context, *client.Client) error) error {
	edge, _ := f.cmd.Flag("edge").Value.(*remoteEdge) // addEdgeFlag has made it
	return edge.connect(f.cmd, use)
}

// coreCallTimeout bounds the work of one broker on a selection.
const coreCallTimeout = 24 * time.Hour

// callBrokers posts in to a control route of each master that has routes, and passes the outcome to done. Its error is that
// of done, or says which broker group has not been asked.
func callBrokers[Out any](ctx context.Context, c *client.Client, path string, in any, done func(Out, error) error) error {
	ctx, cancel := context.WithTimeout(ctx, coreCallTimeout)
	defer cancel()
	_, err := eachFleet(ctx, c, &where{}, func(broker fleet.Caller) error {
		var out Out
		err := fleet.Transport(broker.Send).Do(ctx, fleet.Call{Method: http.MethodPost, Path: path}, in, &out)
		switch {
		case isNotServed(err):
			return nil
		case fleet.IsOffline(err): // it has looked for an edge without a name
			return errors.New("it is too old for a selection; upgrade it")
		}
		return done(out, err)
	})
	for _, name := range absentBrokers(ctx, c) {
		err = errors.Join(err, lookup.AwayError(name))
	}
	return err
}
