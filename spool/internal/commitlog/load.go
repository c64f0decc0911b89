package commitlog

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"path/filepath"
	"slices"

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
	bases, err := segment.Bases(ld.log.dir.FS, ld.log.dir.Path(DirName))
	if err != nil {
		return err
	}
	if bases, err = ld.quarantineMisaligned(saved, bases); err != nil {
		return err
	}
	if bases, err = ld.quarantineDistant(saved, bases); err != nil {
		return err
	}
	if ld.log.o.SegmentBytes, err = ld.chooseSegmentSize(saved, bases); err != nil {
		return err
	}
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
func (ld *loader) chooseSegmentSize(saved *checkpoint.Slot, bases []int64) (int64, error) {
	size := ld.log.o.SegmentBytes
	ld.log.wantedSegmentBytes = size
	// With fewer than four segments, retention would delete in large leaps.
	if limit := ld.log.o.MaxBytes; limit > 0 && limit/4 < size {
		ld.log.wantedSegmentBytes = max(limit/4&^(pageSize-1), checkpoint.MinSegmentBytes)
		ld.log.logger.Info("segments made smaller to fit the limit", "segment_bytes", ld.log.wantedSegmentBytes, "max_bytes", limit)
	}
	if len(bases) == 0 {
		if bits.UintSize == 32 { // several segments must fit into the address space
			return min(ld.log.wantedSegmentBytes, 64<<20), nil
		}
		return ld.log.wantedSegmentBytes, nil
	}
	found, err := ld.segmentSizeOnDisk(bases)
	if err != nil {
		return 0, err
	}
	// The checkpoint is right even if files were shortened or are missing, unless it is from another store.
	if saved != nil && (len(bases) == 1 && found <= saved.SegmentBytes || len(bases) > 1 && found%saved.SegmentBytes == 0) {
		found = saved.SegmentBytes
	}
	if !checkpoint.ValidSegmentSize(found) {
		found = size
	}
	if found > size {
		ld.log.logger.Info("the log keeps its file size; segments end early", "file_bytes", found, "configured", size)
	} else if found < size {
		ld.log.logger.Warn("the log keeps the segment size it was made with", "segment_bytes", found, "configured", size)
	}
	return found, nil
}

// segmentSizeOnDisk returns the smallest distance between the files, or the length of the only one.
func (ld *loader) segmentSizeOnDisk(bases []int64) (int64, error) {
	if len(bases) == 1 {
		info, err := ld.log.dir.FS.Stat(ld.log.dir.Path(segmentName(bases[0])))
		if err != nil {
			return 0, err
		}
		return info.Size(), nil
	}
	size := int64(math.MaxInt64)
	for i := range bases[1:] {
		size = min(size, bases[i+1]-bases[i])
	}
	return size, nil
}

// expectedSegmentSize is the best guess before the files have been examined.
func (ld *loader) expectedSegmentSize(saved *checkpoint.Slot) int64 {
	if saved != nil {
		return saved.SegmentBytes
	}
	return ld.log.o.SegmentBytes
}

// quarantineMisaligned removes the files that are not a whole number of segments away from the majority.
func (ld *loader) quarantineMisaligned(saved *checkpoint.Slot, bases []int64) ([]int64, error) {
	size := ld.expectedSegmentSize(saved)
	count := make(map[int64]int)
	for _, base := range bases {
		count[base%size]++
	}
	for remainder, n := range count {
		if 2*n > len(bases) {
			return ld.quarantineSegments(bases, "log file does not fit between the others, moved to quarantine",
				func(base int64) bool { return base%size != remainder })
		}
	}
	return bases, nil // the size is not known
}

// maxMissing is the number of consecutive missing files beyond which the later files belong to another log.
const maxMissing = 16

// quarantineDistant keeps one run of neighbouring files: the one around the checkpoint's offset, or else the longest.
func (ld *loader) quarantineDistant(saved *checkpoint.Slot, bases []int64) ([]int64, error) {
	size := ld.expectedSegmentSize(saved)
	var runs [][]int64
	for i, base := range bases {
		if i == 0 || base-bases[i-1] > maxMissing*size {
			runs = append(runs, nil)
		}
		runs[len(runs)-1] = append(runs[len(runs)-1], base)
	}
	if len(runs) < 2 {
		return bases, nil
	}
	keep := slices.MaxFunc(runs, func(a, b []int64) int { return len(a) - len(b) })
	for _, run := range runs {
		if saved != nil && run[0] <= saved.Dispatched && saved.Dispatched <= run[len(run)-1]+size {
			keep = run
		}
	}
	return ld.quarantineSegments(bases, "log file is far from the others, moved to quarantine",
		func(base int64) bool { return base < keep[0] || base > keep[len(keep)-1] })
}

// quarantineSegments moves the files for which drop is true, and returns the bases of the others.
func (ld *loader) quarantineSegments(bases []int64, logMessage string, drop func(base int64) bool) ([]int64, error) {
	var kept []int64
	for _, base := range bases {
		if !drop(base) {
			kept = append(kept, base)
			continue
		}
		ld.log.logger.Error(logMessage, "file", segment.FileName(base))
		if err := ld.log.dir.Quarantine(segmentName(base)); err != nil {
			return nil, err
		}
	}
	return kept, nil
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
		ld.log.logger.Error("held records do not fit the log, moved to quarantine", "file", f.Name())
		ld.log.dir.RecordLoss(storedir.Loss{From: f.From, To: f.To, Cause: "held records do not fit the log"})
		if err := ld.log.dir.Quarantine(filepath.Join(held.Dir, f.Name())); err != nil {
			return err
		}
	}
	ld.log.retained, err = held.Open(ld.log.dir.FS, ld.log.dir.Root)
	return err
}
