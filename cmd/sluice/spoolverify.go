package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/spool/offline"
)

// maxListedFindings limits the findings in JSON output, which is built in memory. Text output lists all.
const maxListedFindings = 10_000

func newSpoolVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify DIR",
		Short: "Check a whole store for damage",
		Long: `Check every record's checksums, every consume queue entry, the cursors, the other tables and the checkpoint.
Print each damaged range, a summary, and the losses that the store has recorded.

Exit codes: 0 no damage, 1 damage or an unreadable store. Ranges that an earlier recovery quarantined do not count as
damage, and neither do unacknowledged writes that a crash cut short.`,
		Example: `  sluice spool verify sluice-data/sidecar
  sluice spool verify /media/card/store --progress`,
		Args: cobra.ExactArgs(1),
	}
	asJSON := addJSONFlag(cmd)
	withProgress(cmd, func(cmd *cobra.Command, args []string, progress func(done, total int64)) error {
		return withStore(args[0], func(s *offline.Store) error {
			if !*asJSON {
				return printVerification(cmd.Context(), s, cmd.OutOrStdout(), progress)
			}
			v, err := verifyStore(cmd.Context(), s, io.Discard, progress)
			if v == nil {
				return err
			}
			return errors.Join(err, printJSON(cmd.OutOrStdout(), v), v.damage())
		})
	})
	return cmd
}

// A verification is the result of checking a whole store.
type verification struct {
	logState
	Records       int64          `json:"records"`
	Bytes         int64          `json:"bytes"`
	Queues        int            `json:"queues"`
	QueueEntries  int64          `json:"queue_entries"`
	Damaged       int            `json:"damaged_ranges"`
	DamagedBytes  int64          `json:"damaged_bytes"`
	ReplacedBytes int64          `json:"replaced_bytes"` // by earlier recoveries
	LostMessages  int64          `json:"lost_messages"`
	FindingCount  int            `json:"finding_count"`
	Findings      []string       `json:"findings"` // the first maxListedFindings
	Losses        []offline.Loss `json:"losses"`
}

// verifyStore checks a store and writes each finding to found as it occurs. It returns nil if it could not finish.
func verifyStore(ctx context.Context, s *offline.Store, found io.Writer, progress func(done, total int64)) (*verification, error) {
	var findings []string
	sum, err := s.Verify(ctx, func(f offline.Finding) {
		if len(findings) < maxListedFindings {
			findings = append(findings, f.String())
		}
		_, _ = fmt.Fprintln(found, printable(oneLine(f.String())))
	}, progress)
	if err != nil {
		return nil, err
	}
	losses, err := s.Losses()
	return &verification{
		logState: logStateOf(s, sum.End), Records: sum.Records, Bytes: sum.Bytes, Queues: sum.Queues, QueueEntries: sum.Units,
		Damaged: sum.Damaged, DamagedBytes: sum.DamagedBytes, ReplacedBytes: sum.HoleBytes, LostMessages: sum.Lost,
		FindingCount: sum.Findings, Findings: findings, Losses: losses,
	}, err
}

// damage returns an error if the check found anything. v may be nil.
func (v *verification) damage() error {
	if v == nil || len(v.Findings) == 0 {
		return nil
	}
	return fmt.Errorf("damage found in %s: %d findings, the first: %s", v.Directory, v.FindingCount, v.Findings[0])
}

func printVerification(ctx context.Context, s *offline.Store, w io.Writer, progress func(done, total int64)) error {
	v, err := verifyStore(ctx, s, w, progress)
	if v == nil {
		return err
	}
	rows := [][]any{{"last stop", v.lastStop()}, {"log offsets", fmt.Sprintf("%d to %d", v.Begin, v.End)},
		{"good records", fmt.Sprintf("%d, %d bytes", v.Records, v.Bytes)}, {"queues", fmt.Sprintf("%d, %d units", v.Queues, v.QueueEntries)},
		{"damaged ranges", fmt.Sprintf("%d, %d bytes", v.Damaged, v.DamagedBytes)}, {"replaced earlier", fmt.Sprintf("%d bytes", v.ReplacedBytes)},
		{"lost messages", v.LostMessages}, {"findings", v.FindingCount}}
	return errors.Join(err, table(w, rows), furtherTable(w, lossRows(v.Losses)), v.damage())
}
