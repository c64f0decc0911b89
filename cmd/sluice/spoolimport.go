package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/archive"
	"github.com/sluicemq/sluice/spool/offline"
)

func newSpoolImport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE DIR",
		Short: "Import exported messages into a stopped store",
		Long: `Append the messages of an export to a stopped store. They get new offsets and store times, and keep their topic,
queue, body, properties, keys and born time. An empty or missing directory becomes a new store.

An import deletes no message, and leaves the disk's reserve free. If space is short, it compresses the messages
in a sidecar's store. A new store counts as a sidecar's if DIR is named "sidecar".

The whole file is checked first. Nothing is imported from a truncated or damaged file, unless --partial is given.
If an import is interrupted, even by a power cut, run it again: it continues where it stopped and stores no message
twice. Its progress is kept in DIR/import-ID.json.`,
		Example: `  sluice spool import messages.sluice sluice-data/sidecar
  sluice spool import rescued.sluice new-store --segment 64MiB
  sluice spool import cut-short.sluice sluice-data/broker --partial`,
		Args: cobra.ExactArgs(2),
	}
	partial := cmd.Flags().Bool("partial", false, "import the intact beginning of a damaged export")
	segmentSize := cmd.Flags().String("segment", "64MiB", "size of a commit log file, if DIR becomes a new store")
	asJSON := addJSONFlag(cmd)
	withProgress(cmd, func(cmd *cobra.Command, args []string, progress func(done, total int64)) error {
		size, err := configs.ParseSize(*segmentSize)
		if err != nil {
			return usagef("--segment: %w", err)
		}
		store, err := fillable(args[1], cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		if err := detachReplica(args[1], cmd.ErrOrStderr()); err != nil {
			return err
		}
		if store.SegmentBytes == 0 {
			store.SegmentBytes = int64(size)
		}
		store.FS = nil // with its real free space, so that the reserve stays free
		store.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelError, ReplaceAttr: withoutTime}))
		if isSidecarStore(args[1]) {
			store.PackQueues, store.CompressBacklog = true, true
		}
		o := archive.ImportOptions{Path: args[0], Store: store, Partial: *partial, Progress: progress}
		done, err := archive.Import(cmd.Context(), o)
		if errors.Is(err, spool.ErrFull) {
			return fmt.Errorf("%w; free some space and run the import again, which continues it", err)
		}
		if err != nil {
			return err
		}
		if done.Left != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "sluice: the rest of the export was not imported: %v\n", done.Left)
		}
		return printOutcome(cmd, *asJSON, struct {
			Directory string `json:"directory"`
			Messages  int64  `json:"messages"`
			Resumed   int64  `json:"resumed"` // messages that an earlier run had imported
			Partial   bool   `json:"partial"`
		}{args[1], done.Frames, done.Earlier, done.Left != nil}, "%d messages are in %s, %d of them from before", done.Frames, args[1], done.Earlier)
	})
	return cmd
}

// isSidecarStore reports whether a sidecar has used a directory, or would by its default name.
func isSidecarStore(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "edge.json"))
	return err == nil || filepath.Base(dir) == configs.RoleSidecar
}

// fillable are the options for a directory that is a store of ours, or empty.
func fillable(dir string, log io.Writer) (o spool.Options, err error) {
	o, err = keepAll(dir, log)
	if errors.Is(err, offline.ErrNotAStore) {
		entries, err := os.ReadDir(dir)
		if err == nil && len(entries) > 0 {
			return o, fmt.Errorf("%s is neither a store nor empty", dir)
		}
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return o, err
	}
	if err != nil {
		return o, err
	}
	return o, withStore(dir, func(s *offline.Store) error {
		if c := s.Checkpoint(); !c.Ours && s.Segments() > 0 {
			return fmt.Errorf("%s is a store of Apache's broker; import needs a Sluice store", dir)
		}
		return nil
	})
}
