package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/archive"
	"github.com/sluicemq/sluice/spool/offline"
)

func newSpoolExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export DIR FILE",
		Short: "Export the messages of a store to a file with checksums",
		Long: `Export the messages of a store to a file with checksums, for 'sluice spool import'. The file is written as
FILE.part and renamed when it is complete and on disk. Use --resume to continue an interrupted export.
Damaged records are skipped with a warning on stderr.

--from-cursor exports only what a reader has not read yet. Give an upstream's name to export its backlog.
That leaves out dead letters and the messages that they block.`,
		Example: `  sluice spool export sluice-data/sidecar messages.sluice
  sluice spool export sluice-data/sidecar messages.sluice --resume
  sluice spool export /media/card/store rescued.sluice --from-cursor core
  sluice spool export sluice-data/broker late.sluice --queue orders/0 --since 2026-01-31T08:00:00Z`,
		Args: cobra.ExactArgs(2),
	}
	topic := cmd.Flags().String("topic", "", "only this topic")
	queue := cmd.Flags().String("queue", "", "only the queue `TOPIC/NUMBER`")
	since := addPositionFlag(cmd, "since", "", "skip messages stored before "+timeForms)
	cursor := cmd.Flags().String("from-cursor", "", "only messages that the reader `NAME` has not read")
	resume := cmd.Flags().Bool("resume", false, "continue an interrupted export")
	asJSON := addJSONFlag(cmd)
	cmd.MarkFlagsMutuallyExclusive("queue", "topic")
	withProgress(cmd, func(cmd *cobra.Command, args []string, progress func(done, total int64)) error {
		selection, err := selected(*topic, *queue, *cursor, since)
		if err != nil {
			return err
		}
		return withStore(args[0], func(s *offline.Store) error {
			if err := checkStoredTopic(cmd.Context(), s, selection.Topic, selection.Queue); err != nil {
				return err
			}
			done, err := archive.Export(cmd.Context(), s, archive.ExportOptions{
				Path: args[1], Selection: selection, Resume: *resume, Progress: progress, Damage: warnDamage(cmd.ErrOrStderr()),
			})
			if err != nil {
				return err
			}
			if len(done.Unread) > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "sluice: left out, as %s does not read them: %s\n", *cursor, strings.Join(done.Unread, ", "))
			}
			r := exportReport{args[1], done.Header.Name(), done.Frames, done.Resumed, int64(done.Damaged), done.Unread}
			return printOutcome(cmd, *asJSON, r, "%s: %d messages (%d of them before), export %s, %d damaged ranges passed",
				r.File, r.Messages, r.Resumed, r.ID, r.Damaged)
		})
	})
	return cmd
}

type exportReport struct {
	File     string   `json:"file"`
	ID       string   `json:"id"`
	Messages int64    `json:"messages"`
	Resumed  int64    `json:"resumed"` // messages that an interrupted run had written
	Damaged  int64    `json:"damaged_ranges"`
	Omitted  []string `json:"omitted"` // what the reader of --from-cursor does not read
}

// selected is the selection that the flags describe.
func selected(topic, queue, cursor string, since *positionFlag) (s archive.Selection, err error) {
	s = archive.Selection{Topic: topic, Cursor: cursor, Since: since.UnixMilli()}
	if topic != "" {
		if err := message.ValidateTopic(topic); err != nil {
			return s, usageError{err}
		}
	}
	if queue != "" {
		name, number, err := queueName(queue)
		if err != nil {
			return s, err
		}
		s.Topic, s.Queue = name, &number
	}
	return s, nil
}
