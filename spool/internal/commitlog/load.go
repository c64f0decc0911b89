package commitlog

import (
	"errors"
	"fmt"
	"math/bits"
	"path/filepath"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// A loader opens the log's files, and keeps its findings for Recover.
type loader struct {
	log     *Log
	fresh   bool             // there were no segment files
	damaged map[int64]string // the cause, by segment base
}

func segmentName(base int64) string { return filepath.Join(DirName, segment.FileName(base)) }

// loadSegments opens the segment files, after quarantining those that cannot belong to this log.
// saved is nil without a checkpoint.
func (ld *loader) loadSegments(saved *checkpoint.Slot, want checkpoint.Extent) error {
	layout, err := ld.findLayout(saved)
	if err != nil {
		return err
	}
	for _, stray := range layout.Strays {
		ld.log.logger.Error(stray.Cause.Error()+", moved to quarantine", "file", segment.FileName(stray.Base))
		if err := ld.log.dir.Quarantine(segmentName(stray.Base)); err != nil {
			return err
		}
	}
	ld.log.o.SegmentBytes = ld.chooseSegmentSize(layout)
	bases := layout.Bases
	if err := ld.shortenOversized(bases); err != nil {
		return err
	}
	recreated, err := ld.recreateOldest(want, bases)
	if err != nil {
		return err
	}
	var report segment.Loaded
	ld.log.segments, report, err = segment.Load(segment.Options{
		FS: ld.log.dir.FS, Dir: ld.log.dir.Path(DirName), SpareDir: ld.log.dir.Path(SpareDir), Size: ld.log.o.SegmentBytes,
	})
	if err != nil {
		return err
	}
	if recreated {
		report.Missing, report.Extended = append(report.Missing, want.Start), report.Extended[1:]
	}
	ld.fresh, ld.damaged = len(bases) == 0, make(map[int64]string)
	for _, base := range report.Extended {
		ld.damaged[base] = "log file was too short"
		ld.log.logger.Error("log file was too short, extended with zeros", "segment", segment.FileName(base))
	}
	for _, base := range report.Missing {
		ld.damaged[base] = "log file was missing"
		ld.log.logger.Error("log file is missing", "segment", segment.FileName(base))
	}
	return nil
}

// chooseSegmentSize returns the size of an existing log's segments, or else one that suits the options.
func (ld *loader) chooseSegmentSize(layout Layout) int64 {
	size := ld.log.o.SegmentBytes
	ld.log.wantedSegmentBytes = size
	// With fewer than four segments, retention would delete in large leaps.
	if limit := ld.log.o.MaxBytes; limit > 0 && limit/4 < size {
		ld.log.wantedSegmentBytes = max(limit/4&^(pageSize-1), checkpoint.MinSegmentBytes)
		ld.log.logger.Info("segments made smaller to fit the limit", "segment_bytes", ld.log.wantedSegmentBytes, "max_bytes", limit)
	}
	if len(layout.Bases) == 0 {
		if bits.UintSize == 32 { // several segments must fit into the address space
			return min(ld.log.wantedSegmentBytes, 64<<20)
		}
		return ld.log.wantedSegmentBytes
	}
	found := layout.SegmentBytes
	if !checkpoint.ValidSegmentSize(found) {
		found = size
	}
	if found > size {
		ld.log.logger.Info("the log keeps its file size; segments end early", "file_bytes", found, "configured", size)
	} else if found < size {
		ld.log.logger.Warn("the log keeps the segment size it was made with", "segment_bytes", found, "configured", size)
	}
	return found
}

func (ld *loader) findLayout(saved *checkpoint.Slot) (Layout, error) {
	bases, err := segment.Bases(ld.log.dir.FS, ld.log.dir.Path(DirName))
	if err != nil {
		return Layout{}, err
	}
	lengths := make(map[int64]int64, len(bases))
	for _, base := range bases {
		info, err := ld.log.dir.FS.Stat(ld.log.dir.Path(segmentName(base)))
		if err != nil {
			return Layout{}, err
		}
		lengths[base] = info.Size()
	}
	return FindLayout(lengths, saved, ld.log.o.SegmentBytes), nil
}

// shortenOversized truncates files that are longer than a segment, after copying the excess into quarantine.
func (ld *loader) shortenOversized(bases []int64) error {
	for _, base := range bases {
		path := ld.log.dir.Path(segmentName(base))
		info, err := ld.log.dir.FS.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() <= ld.log.o.SegmentBytes {
			continue
		}
		ld.log.logger.Error("log file is too long, the rest is moved to quarantine", "file", path, "bytes", info.Size())
		if err := ld.shorten(path, info.Size()); err != nil {
			return fmt.Errorf("shorten %s: %w", path, err)
		}
	}
	return nil
}

func (ld *loader) shorten(path string, size int64) error {
	f, err := ld.log.dir.FS.Open(path)
	if err != nil {
		return err
	}
	keep := ld.log.o.SegmentBytes
	excess := ld.log.dir.NewCopy(filepath.Join(storedir.QuarantineDir, fmt.Sprintf("%s-rest-%d", filepath.Base(path), size-keep)))
	buf := make([]byte, 256<<10)
	for at := keep; at < size && err == nil; at += int64(len(buf)) {
		part := buf[:min(int64(len(buf)), size-at)]
		if _, err = f.ReadAt(part, at); err == nil {
			err = excess.Write(part, at-keep)
		}
	}
	if _, err = excess.Finish(err); err == nil {
		err = f.Truncate(keep)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// loadRetained lists the files of retained records. Those that are not before the log belong to
// another one, as when its segments were removed, and are quarantined.
func (ld *loader) loadRetained(saved checkpoint.Extent) (err error) {
	if ld.log.retained, err = held.Open(ld.log.dir.FS, ld.log.dir.Root); err != nil {
		return err
	}
	ld.reportMissing(saved)
	end := min(ld.log.Base()+ld.log.o.SegmentBytes, ld.log.segments.Last().Base())
	if ld.log.CompleteFrom() <= end {
		return nil
	}
	for _, f := range ld.log.retained.Files() {
		if f.To <= end {
			continue
		}
		ld.log.logger.Error("retained records do not match the log; moving them to quarantine", "file", f.Name())
		ld.log.dir.RecordLoss(storedir.Loss{From: f.From, To: f.To, Cause: "held records do not fit the log"})
		if err := ld.log.dir.Quarantine(filepath.Join(held.Dir, f.Name())); err != nil {
			return err
		}
	}
	ld.log.retained, err = held.Open(ld.log.dir.FS, ld.log.dir.Root)
	return err
}
