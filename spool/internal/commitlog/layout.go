package commitlog

import (
	"errors"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
)

// maxMissing is the number of consecutive missing files beyond which the later files belong to another log.
const maxMissing = 16

var (
	errMisaligned = errors.New("log file does not fit between the others")
	errDistant    = errors.New("log file is far from the others")
)

// A Layout says which files of a log's directory belong to the log. Recovery and the tools for a stopped store share it.
type Layout struct {
	Bases        []int64 // ascending
	Strays       []Stray
	SegmentBytes int64 // 0 without files; not a valid size if the only file was shortened
}

// A Stray is a file that cannot belong to the log.
type Stray struct {
	Base  int64
	Cause error
}

// FindLayout examines the lengths of the files, by their bases. saved is nil without a checkpoint.
// likely is the segment size to assume if neither shows one, or 0.
func FindLayout(lengths map[int64]int64, saved *checkpoint.Slot, likely int64) Layout {
	l := Layout{Bases: slices.Sorted(maps.Keys(lengths))}
	if size := l.expectedSize(lengths, saved, likely); size > 0 {
		l.dropMisaligned(size)
		l.dropDistant(size, saved)
	}
	if len(l.Bases) > 0 {
		l.SegmentBytes = l.actualSize(lengths, saved)
	}
	return l
}

// expectedSize returns the segment size while strays may be among the files.
func (l *Layout) expectedSize(lengths map[int64]int64, saved *checkpoint.Slot, likely int64) int64 {
	if saved != nil {
		return saved.SegmentBytes
	}
	for i := 1; i < len(l.Bases); i++ {
		if distance := l.Bases[i] - l.Bases[i-1]; distance == lengths[l.Bases[i-1]] {
			return distance
		}
	}
	return likely
}

// actualSize returns the smallest distance between the files, or the length of the only one. The checkpoint's size
// is right even if files were shortened or are missing, unless it is from another store.
func (l *Layout) actualSize(lengths map[int64]int64, saved *checkpoint.Slot) int64 {
	if len(l.Bases) == 1 {
		if saved != nil {
			return max(lengths[l.Bases[0]], saved.SegmentBytes)
		}
		return lengths[l.Bases[0]]
	}
	size := l.Bases[1] - l.Bases[0]
	for i := 2; i < len(l.Bases); i++ {
		size = min(size, l.Bases[i]-l.Bases[i-1])
	}
	if saved != nil && size%saved.SegmentBytes == 0 {
		return saved.SegmentBytes
	}
	return size
}

// dropMisaligned drops the files that are not a whole number of segments away from the majority, if there is one.
func (l *Layout) dropMisaligned(size int64) {
	count := make(map[int64]int)
	for _, base := range l.Bases {
		count[base%size]++
	}
	for remainder, n := range count {
		if 2*n > len(l.Bases) {
			l.drop(errMisaligned, func(base int64) bool { return base%size != remainder })
			return
		}
	}
}

// dropDistant keeps one run of neighbouring files: the one around the checkpoint's offset, or else the longest.
func (l *Layout) dropDistant(size int64, saved *checkpoint.Slot) {
	var runs [][]int64
	for i, base := range l.Bases {
		if i == 0 || base-l.Bases[i-1] > maxMissing*size {
			runs = append(runs, nil)
		}
		runs[len(runs)-1] = append(runs[len(runs)-1], base)
	}
	if len(runs) < 2 {
		return
	}
	keep := slices.MaxFunc(runs, func(a, b []int64) int { return len(a) - len(b) })
	for _, run := range runs {
		if saved != nil && run[0] <= saved.Dispatched && saved.Dispatched <= run[len(run)-1]+size {
			keep = run
		}
	}
	l.drop(errDistant, func(base int64) bool { return base < keep[0] || base > keep[len(keep)-1] })
}

func (l *Layout) drop(cause error, stray func(base int64) bool) {
	for _, base := range l.Bases {
		if stray(base) {
			l.Strays = append(l.Strays, Stray{base, cause})
		}
	}
	l.Bases = slices.DeleteFunc(l.Bases, stray)
}
