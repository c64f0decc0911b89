package main

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/rescue"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/archive"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

func newSpoolExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export DIR FILE",
		Short: "Export the messages of a store to a file with checksums",
		Long: `Export the messages of a store to a file with checksums, for 'sluice spool import'. The file is written as
FILE.part and renamed when it is complete and on disk. Use --resume to continue an interrupted export.
Damaged records are skipped: the file is complete otherwise, and the exit code is 1.

--from-cursor exports only what a reader has not read yet. With the names of a sidecar's upstreams it exports their
undelivered messages: the backlog, dead letters, blocked messages and delayed messages. It counts any others, such as
open transactions, and then exits with 1.`,
		Example: `  sluice spool export sluice-data/sidecar messages.sluice
  sluice spool export sluice-data/sidecar messages.sluice --resume
  sluice spool export /media/card/store rescued.sluice --from-cursor core
  sluice spool export sluice-data/broker late.sluice --queue orders/0 --since 2026-01-31T08:00:00Z`,
		Args: cobra.ExactArgs(2),
	}
	topic := cmd.Flags().String("topic", "", "only this topic")
	queue := cmd.Flags().String("queue", "", "only the queue `TOPIC/NUMBER`")
	since := addPositionFlag(cmd, "since", "", "skip messages stored before "+timeForms)
	cursor := cmd.Flags().String("from-cursor", "", "only messages that the reader `NAME` has not read; separate several with commas")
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
			o := archive.ExportOptions{Path: args[1], Selection: selection, Resume: *resume, Progress: progress, Damage: warnDamage(cmd.ErrOrStderr())}
			r, err := export(cmd.Context(), s, o)
			if err != nil {
				return err
			}
			if omitted := slices.DeleteFunc(slices.Clone(r.Omitted), isSystemQueue); len(omitted) > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "sluice: left out, as %s does not read them: %s\n", *cursor, strings.Join(omitted, ", "))
			}
			return cmp.Or(printOutcome(cmd, *asJSON, r, "%s", r), r.incomplete())
		})
	})
	return cmd
}

func isSystemQueue(name string) bool { return message.IsSystemTopic(path.Dir(name)) }

func export(ctx context.Context, s *offline.Store, o archive.ExportOptions) (exportReport, error) {
	rescued, err := rescue.New(s, o.Selection)
	if err != nil {
		return exportReport{}, err
	}
	if rescued != nil {
		o.Supplement = rescued
	}
	done, err := archive.Export(ctx, s, o)
	r := exportReport{
		File: o.Path, ID: done.Header.Name(), Messages: done.Frames, Resumed: done.Resumed, Damaged: int64(done.Damaged), Omitted: done.Unread,
	}
	if rescued != nil {
		r.Rescued, r.Left, r.Unreadable = rescued.Carried, rescued.Left, rescued.Damaged
	}
	if done.Damaged > 0 {
		r.Unreadable = append(r.Unreadable, fmt.Sprintf("ranges of the log: %d", done.Damaged))
	}
	if done.Missing > 0 {
		r.Unreadable = append(r.Unreadable, fmt.Sprintf("messages that a recovery has removed: %d", done.Missing))
	}
	return r, err
}

type exportReport struct {
	File     string   `json:"file"`
	ID       string   `json:"id"`
	Messages int64    `json:"messages"`
	Resumed  int64    `json:"resumed"` // messages that an interrupted run had written
	Damaged  int64    `json:"damaged_ranges"`
	Omitted  []string `json:"omitted"` // what the reader of --from-cursor does not read

	Rescued    undelivered.Summary `json:"rescued"` // those of Messages that were not in the backlog
	Left       undelivered.Summary `json:"left_behind"`
	Unreadable []string            `json:"unreadable"` // describes all damage
}

func (r exportReport) String() string {
	text := fmt.Sprintf("%s: %d messages (%d of them before), export %s, %d damaged ranges passed", r.File, r.Messages, r.Resumed, r.ID, r.Damaged)
	for _, c := range r.Rescued.Counts {
		text += fmt.Sprintf("; it includes %s", c)
	}
	return text
}

// incomplete returns an error if the export lacks messages that would be lost with the store.
func (r exportReport) incomplete() error {
	var lacks []string
	if len(r.Unreadable) > 0 {
		lacks = append(lacks, "damage has kept messages out ("+strings.Join(r.Unreadable, ", ")+")")
	}
	for _, c := range r.Left.Counts {
		fix := "add " + c.Upstream + " to --from-cursor"
		switch c.Kind {
		case undelivered.Unrouted:
			fix = "export their topics with --topic"
		case undelivered.GapRecord:
			fix = "read them with 'sluice gaps --dir'"
		case undelivered.Transaction:
			fix = "run a sidecar on a copy of the store, with their producers"
		}
		lacks = append(lacks, fmt.Sprintf("left behind undelivered: %s (%s)", c, fix))
	}
	if lacks == nil {
		return nil
	}
	return fmt.Errorf("%s is written, but keep the store: %s", r.File, strings.Join(lacks, "; "))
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
