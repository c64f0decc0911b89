package commitlog

import (
	"errors"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// Files gives a Walker read access to the segment files of a log.
type Files struct {
	Bases        []int64 // ascending; files may be missing between them
	SegmentBytes int64
	// Map calls f with the content of a file, which may be shorter than a segment. A device fault in f becomes an error.
	Map  func(base int64, f func(data []byte) error) error
	Open func(base int64) (segment.File, error)
}

// baseOf returns the base of the file whose segment has an offset. ok is false if that file is missing.
func (f *Files) baseOf(offset int64) (base int64, ok bool) {
	after, _ := slices.BinarySearch(f.Bases, offset+1)
	if after == 0 {
		return 0, false
	}
	return f.Bases[after-1], offset < f.Bases[after-1]+f.SegmentBytes
}

// eachClaim calls visit at the log offset from, and then as record.EachClaim does up to the offset to. It skips the
// sparse end of the file. On tmpfs, reading that through the mapping would allocate it and could fill the file system.
func (f *Files) eachClaim(base, from, to int64, visit func(at int64, rest []byte) bool) error {
	file, err := f.Open(base)
	if err != nil {
		return err
	}
	size := storedir.StorageEnd(file, from-base, to-base)
	return errors.Join(file.Close(), f.Map(base, func(data []byte) error {
		size = min(size, int64(len(data)))
		if rest := data[min(from-base, size):size]; visit(from, rest) {
			record.EachClaim(rest, from, visit)
		}
		return nil
	}))
}

// withRecord calls visit with the record at an offset of a file, unverified, if the device can read one there.
func (f *Files) withRecord(offset int64, visit func(v *message.View)) error {
	base, _ := f.baseOf(offset)
	err := f.Map(base, func(data []byte) error {
		var v message.View
		if viewAt(data[offset-base:], offset, &v) {
			visit(&v)
		}
		return nil
	})
	if errors.Is(err, segment.ErrFault) {
		return nil
	}
	return err
}

func (f *Files) firstHeader(base int64) (size int32, magic uint32, err error) {
	err = f.Map(base, func(data []byte) error {
		size, magic = record.Head(data)
		return nil
	})
	return size, magic, err
}
