package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/offline"
)

func newSpoolStat() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stat DIR",
		Short: "Show the commit log's extent and each queue's offsets",
		Long: `Show the commit log's extent, each queue's offsets, the positions of readers, and recorded losses.
With --verify, also check the whole store, as 'sluice spool verify' does.`,
		Example: "  sluice spool stat sluice-data/sidecar\n  sluice spool stat --verify /root/store",
		Args:    cobra.ExactArgs(1),
	}
	check, asJSON := cmd.Flags().Bool("verify", false, "also verify the checksum of every record"), addJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return withStore(args[0], func(s *offline.Store) error {
			ctx, out := cmd.Context(), cmd.OutOrStdout()
			stat, err := statStore(ctx, s)
			switch {
			case stat == nil:
				return err
			case *asJSON && *check && err == nil:
				stat.Verification, err = verifyStore(ctx, s, io.Discard, nil)
				return errors.Join(err, printJSON(out, stat), stat.Verification.damage())
			case *asJSON:
				return errors.Join(err, printJSON(out, stat))
			}
			if err := errors.Join(err, stat.print(out)); err != nil || !*check {
				return err
			}
			return printVerification(ctx, s, out, nil)
		})
	}
	return cmd
}

// A storeStat summarizes a stopped store.
type storeStat struct {
	logState
	Segments     fileTotal      `json:"segments"`
	Records      int64          `json:"records"`
	Bytes        int64          `json:"bytes"`
	FirstStored  string         `json:"first_stored,omitempty"`
	LastStored   string         `json:"last_stored,omitempty"`
	Held         fileTotal      `json:"held_records"`
	Index        fileTotal      `json:"index"`
	Quarantine   fileTotal      `json:"quarantine"`
	Damaged      int            `json:"damaged_ranges"`
	Queues       []queueExtent  `json:"queues"`
	Cursors      []cursorLag    `json:"cursors"`
	Losses       []offline.Loss `json:"losses"`
	Verification *verification  `json:"verification,omitempty"`
}

type fileTotal struct {
	Count int   `json:"files"`
	Bytes int64 `json:"bytes"`
}

type cursorLag struct {
	Name   string `json:"name"`
	Topic  string `json:"topic"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"`
	Lag    int64  `json:"lag"`
}

// statStore returns nil if it cannot read the log. If only a table is unreadable, it returns the rest with the error.
func statStore(ctx context.Context, s *offline.Store) (*storeStat, error) {
	st := &storeStat{Segments: fileTotal{s.Segments(), s.Bytes()}, Held: fileTotal(s.Held())}
	var first, last int64
	end, err := s.Walk(ctx, offline.Walk{
		Quick:  true,
		Damage: func(offline.Damage) { st.Damaged++ },
		Record: func(v *message.View) bool {
			if last = v.StoreTimestamp(); st.Records == 0 {
				first = last
			}
			st.Records++
			st.Bytes += int64(v.Size())
			return true
		},
	})
	if err != nil {
		return nil, err
	}
	if st.logState = logStateOf(s, end); st.Records > 0 {
		st.FirstStored, st.LastStored = wallTime(first), wallTime(last)
	}
	index, indexErr := s.Index()
	quarantine, quarantineErr := s.Quarantine()
	st.Index, st.Quarantine = fileTotal(index), fileTotal(quarantine)
	st.Losses, err = s.Losses()
	return st, errors.Join(indexErr, quarantineErr, st.addQueues(s), err)
}

func (st *storeStat) addQueues(s *offline.Store) error {
	queues, err := s.Queues()
	if err != nil || len(queues) == 0 {
		return err
	}
	ends := map[string]int64{}
	for _, q := range queues {
		st.Queues = append(st.Queues, queueExtent{Topic: q.Topic, Queue: q.ID, Min: q.Min(), Max: q.Max(), Messages: q.Max() - q.Min()})
		ends[q.Name()] = q.Max()
	}
	cursors, err := s.Cursors()
	for _, c := range cursors {
		st.Cursors = append(st.Cursors, cursorLag{c.Name, c.Topic, c.Queue, c.Offset, max(ends[offline.QueueName(c.Topic, c.Queue)]-c.Offset, 0)})
	}
	return err
}

func (st *storeStat) print(w io.Writer) error {
	rows := [][]any{{"directory", st.Directory}, {"last stop", st.lastStop()}, {"segments", fmt.Sprintf("%d, %d bytes", st.Segments.Count, st.Segments.Bytes)},
		{"log offsets", fmt.Sprintf("%d to %d", st.Begin, st.End)}, {"records", st.Records}, {"bytes", st.Bytes}}
	if st.Records > 0 {
		rows = append(rows, []any{"stored", st.FirstStored + " to " + st.LastStored})
	}
	for _, row := range []struct {
		name  string
		files fileTotal
	}{{"held records", st.Held}, {"index", st.Index}, {"quarantine", st.Quarantine}} {
		if row.files.Count > 0 {
			rows = append(rows, []any{row.name, fmt.Sprintf("%d files, %d bytes", row.files.Count, row.files.Bytes)})
		}
	}
	if st.Damaged > 0 {
		rows = append(rows, []any{"damaged", fmt.Sprintf("%d ranges of the log; see sluice spool verify", st.Damaged)})
	}
	queues := [][]any{{"TOPIC", "QUEUE", "MIN", "MAX", "MESSAGES"}}
	for _, q := range st.Queues {
		queues = append(queues, []any{q.Topic, q.Queue, q.Min, q.Max, q.Messages})
	}
	cursors := [][]any{{"CURSOR", "TOPIC", "QUEUE", "OFFSET", "BEHIND"}}
	for _, c := range st.Cursors {
		cursors = append(cursors, []any{c.Name, c.Topic, c.Queue, c.Offset, c.Lag})
	}
	return errors.Join(table(w, rows), furtherTable(w, queues), furtherTable(w, cursors), furtherTable(w, lossRows(st.Losses)))
}
