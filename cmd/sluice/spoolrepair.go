package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/node"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/overlay"
)

func newSpoolRepair() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "repair DIR",
		Short: "Show what recovery would do to a store, or do it",
		Long: `Show what recovery would do to a store: the lines that it would log, and the files that it would change.
Nothing is written, so a read-only medium will do; what would change is held in memory meanwhile. With
--apply it is done, and the store left as after a clean stop. Damaged bytes go to the directory quarantine.

Every start does the same by itself: the command is for looking first, and for stores that nobody starts.`,
		Example: `  sluice spool repair sluice-data/sidecar
  sluice spool repair sluice-data/sidecar --apply`,
		Args: cobra.ExactArgs(1),
	}
	apply := cmd.Flags().Bool("apply", false, "do it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *apply {
			return repair(cmd, args[0])
		}
		return rehearse(cmd, args[0])
	}
	return cmd
}

// Limits that no message reaches.
const (
	noAge  = 100 * 365 * 24 * time.Hour
	noSize = 1 << 30
)

// keepAll are options under which a stopped store is opened by a command: they
// delete nothing, and ask for the sizes that it has.
func keepAll(dir string, log io.Writer) (spool.Options, error) {
	var segmentBytes int64
	var entries int
	err := withStore(dir, func(s *offline.Store) error {
		segmentBytes, entries = s.Sizes()
		return nil
	})
	return spool.Options{
		Dir: dir, SegmentBytes: segmentBytes, QueueFileEntries: entries,
		FS: roomy{segment.OS()}, KeepUnread: true, MaxAge: noAge, Index: indexOf(dir), MaxMessageBytes: noSize,
		Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{ReplaceAttr: withoutTime})),
	}, err
}

// roomy shows a disk with room: a nearly full one makes a spool delete what is
// oldest. One that is really full refuses the message all the same.
type roomy struct{ segment.FS }

func (r roomy) Space(dir string) (free, total int64, err error) {
	_, total, err = r.FS.Space(dir)
	return total, total, err
}

func withoutTime(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// indexOf is the geometry of the key index that a store has, so that it goes on
// with it.
func indexOf(dir string) index.Geometry {
	for name, g := range map[string]index.Geometry{"index": index.RocketMQ, "keyindex": node.SidecarIndex} {
		if entries, err := os.ReadDir(filepath.Join(dir, name)); err == nil && len(entries) > 0 {
			return g
		}
	}
	return index.Geometry{}
}

// rehearse runs recovery over an overlay.
func rehearse(cmd *cobra.Command, dir string) error {
	return withStore(dir, func(s *offline.Store) error { // it holds the lock meanwhile
		out, over := cmd.OutOrStdout(), overlay.New()
		o, err := keepAll(dir, out)
		if err != nil {
			return err
		}
		o.FS = roomy{over}
		store, err := spool.Open(o)
		if err != nil {
			return fmt.Errorf("recovery would fail: %w", err)
		}
		changes := over.Changes()
		if err := store.Close(); err != nil {
			return err
		}
		rows := [][]any{}
		for _, c := range changes {
			if name := filepath.Base(c.Path); name != "abort" && name != "lock" {
				rows = append(rows, []any{change(c), c.Path, fmt.Sprintf("%d bytes", c.Bytes)})
			}
		}
		if len(rows) == 0 {
			_, err := fmt.Fprintln(out, "nothing to repair")
			return err
		}
		if err := table(out, rows); err != nil {
			return err
		}
		_, err = fmt.Fprintln(out, "nothing was changed; --apply does it")
		return err
	})
}

func change(c overlay.Change) string {
	switch {
	case c.Removed:
		return "would remove"
	case c.Made:
		return "would make"
	}
	return "would change"
}

// repair recovers the store and stops it properly.
func repair(cmd *cobra.Command, dir string) error {
	if err := detachReplica(dir, cmd.OutOrStdout()); err != nil {
		return err
	}
	o, err := keepAll(dir, cmd.OutOrStdout())
	if err != nil {
		return err
	}
	store, err := spool.Open(o)
	if err != nil {
		return err
	}
	if err := stopStore(cmd.Context(), store); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), "recovered and stopped properly")
	return err
}

// stopStore stops a store properly that does not run: a Run whose context has
// ended is a clean stop.
func stopStore(ctx context.Context, store *spool.Spool) error {
	ended, cancel := context.WithCancel(ctx)
	cancel()
	return store.Run(ended)
}
