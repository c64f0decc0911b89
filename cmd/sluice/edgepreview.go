package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/internal/fleet"
)

const (
	edgeCallTimeout = 30 * time.Second
	previewsAtOnce  = 32
)

// An edgePreview is the result of 'edge apply --dry-run' for one edge.
type edgePreview struct {
	Edge string `json:"edge"`
	reload.Plan
	Unchecked string `json:"unchecked,omitempty"` // why the edge was not asked
}

// preview has each edge check the file.
func (f *rolloutFlags) preview(ctx context.Context, c *client.Client, edges []fleet.Edge) error {
	master, err := anyMaster(ctx, c)
	if err != nil {
		return err
	}
	previews := make([]edgePreview, len(edges))
	var calls errgroup.Group
	calls.SetLimit(previewsAtOnce)
	for i, e := range edges {
		p := &previews[i]
		p.Edge, p.Unchecked = e.ID, e.Unmanaged()
		if p.Unchecked != "" {
			continue
		}
		calls.Go(func() error {
			limited, cancel := context.WithTimeout(ctx, edgeCallTimeout)
			defer cancel()
			call := fleet.Call{Edge: e.ID, Method: http.MethodPost, Path: fleet.OverlayDiffRoute}
			err := fleet.Transport(master.Send).Do(limited, call, fleet.Order{Text: f.rollout.Text, AllowDrop: f.rollout.AllowDrop}, &p.Plan)
			if fleet.IsOffline(err) {
				p.Unchecked = "offline"
			} else if err != nil {
				p.Unchecked = err.Error()
			}
			return ctx.Err()
		})
	}
	if err := cmp.Or(calls.Wait(), printAs(f.cmd, *f.asJSON, previews, printPreviews)); err != nil {
		return err
	}
	if i := slices.IndexFunc(previews, func(p edgePreview) bool { return p.Refused != "" }); i >= 0 {
		return usagef("edge %s would reject the file", previews[i].Edge)
	}
	if !slices.ContainsFunc(previews, func(p edgePreview) bool { return p.Unchecked == "" }) {
		return errors.New("no edge has checked the file")
	}
	return nil
}

// printPreviews prints equal results once.
func printPreviews(w io.Writer, previews []edgePreview) (err error) {
	var texts []string
	edges := map[string][]string{}
	for _, p := range previews {
		var text strings.Builder
		printPlan(&text, p.Plan)
		if p.Refused != "" {
			fmt.Fprintln(&text, "rejected:", p.Refused)
		} else if p.Unchecked != "" {
			fmt.Fprintln(&text, "not checked:", p.Unchecked)
		}
		key := cmp.Or(strings.TrimSpace(text.String()), "no changes")
		if edges[key] == nil {
			texts = append(texts, key)
		}
		edges[key] = append(edges[key], p.Edge)
	}
	for _, text := range texts {
		err = cmp.Or(err, printLine(w, "%s:", nameIDs(edges[text])))
		for line := range strings.SplitSeq(text, "\n") {
			err = cmp.Or(err, printLine(w, "  %s", line))
		}
	}
	return err
}
