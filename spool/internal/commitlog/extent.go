package commitlog

import (
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// The log's oldest files leave no gap when they are deleted. So the checkpoint lists what a start must find, and
// retention takes a file off that list before it deletes it. A power cut in between leaves more than is listed.

// reportMissing records a loss for what the checkpoint lists and the store lacks.
func (ld *loader) reportMissing(want checkpoint.Extent) {
	report := func(from, to int64, cause string) {
		ld.log.logger.Error("messages are missing", "cause", cause, "from", from, "to", to)
		ld.log.dir.RecordDamage(storedir.Repair{From: from, To: to, Cause: cause, Seed: true})
	}
	EachMissing(want, ld.log.Base(), ld.log.retained.Files(), report)
	for _, f := range ld.log.retained.Files() {
		if errors.Is(ld.log.verifier.checkRetained(f), errChanged) {
			ld.log.verifier.short = append(ld.log.verifier.short, f)
			report(f.From, f.To, "file in held/ was too short")
		}
	}
}

// EachMissing calls report with the ranges in which a store lacks files that its checkpoint lists. base is that of its first segment.
func EachMissing(want checkpoint.Extent, base int64, files []held.File, report func(from, to int64, cause string)) {
	if want.Known && want.Start < base {
		report(want.Start, base, "the oldest log files were missing")
	}
	if want.Held != (checkpoint.HeldFiles{}) && want.Held != describeHeld(files) {
		report(want.Held.From, want.Held.To, "files in held/ were missing or replaced")
	}
}

func describeHeld(files []held.File) (h checkpoint.HeldFiles) {
	for i, f := range files {
		if i == 0 {
			h.From = f.From
		}
		h.To, h.Names = f.To, int64(crc32.Update(uint32(h.Names), crc32.IEEETable, []byte(f.Name())))
	}
	return h
}

// SaveExtent lists the files that recovery has found. The losses must have been saved.
func (l *Log) SaveExtent() error { return l.saveExtent(l.Base(), describeHeld(l.retained.Files())) }

// saveExtent ignores a full disk, which could otherwise never be emptied. The next checkpoint saves the list too.
func (l *Log) saveExtent(start int64, files checkpoint.HeldFiles) error {
	err := l.checkpoint.SaveExtent(checkpoint.Extent{Known: true, Start: start, Held: files})
	if err != nil && !segment.NoSpace(err) {
		return fmt.Errorf("cannot save the log's extent in the checkpoint: %w", err)
	}
	return nil
}

// RetireFirst takes the oldest segment out of the log. It must not overlap itself or PutRetained.
func (l *Log) RetireFirst() error {
	first := l.segments.Segments()[0]
	if err := l.saveExtent(first.End(), l.checkpoint.Extent().Held); err != nil {
		return err
	}
	l.verifier.full.remove(first.Base())
	return l.segments.RetireFirst()
}

// PutRetained is held.Set.Put. No files of retained records are listed while it runs, or after it has failed.
func (l *Log) PutRetained(f held.File, records held.Source) error {
	start := l.checkpoint.Extent().Start
	if err := l.saveExtent(start, checkpoint.HeldFiles{}); err != nil {
		return err
	}
	if err := l.retained.Put(f, records); err != nil {
		return err
	}
	return l.saveExtent(start, describeHeld(l.retained.Files()))
}

// maxRecreated bounds the segments that recreateOldest brings back. More than that need a seed.
const maxRecreated = 4096

// recreateOldest creates an empty file in place of the first segment, if the checkpoint lists one that is gone.
// The log then keeps its start, so no follower deletes those segments, and they are repaired like any others.
// After a power cut, the next start finds the file missing or too short again.
func (ld *loader) recreateOldest(want checkpoint.Extent, bases []int64) (recreated bool, err error) {
	if !ld.log.dir.HasPeers || !want.Known || len(bases) == 0 {
		return false, nil
	}
	if gone, size := bases[0]-want.Start, ld.log.o.SegmentBytes; gone <= 0 || gone%size != 0 || gone/size > maxRecreated {
		return false, nil
	}
	f, err := ld.log.dir.FS.Create(ld.log.dir.Path(segmentName(want.Start)))
	if err != nil {
		return false, fmt.Errorf("cannot replace a missing log file: %w", err)
	}
	return true, errors.Join(f.Close(), ld.log.dir.FS.SyncDir(ld.log.dir.Path(DirName)))
}
