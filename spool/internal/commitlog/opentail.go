package commitlog

import (
	"io/fs"
	"os"

	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// An openTail checks the active segment through its open file. While the segment's name leads to that file,
// this finds what opening it by name would, for half the work. It can only confirm: in any other case, as on
// a file system whose inode numbers change, the verifier decides by name. The zero value confirms nothing.
type openTail struct {
	segment    *segment.Segment
	file, lock namedFile
	head       [offsetField + 8]byte
}

// A namedFile is a path and the file that it must lead to.
type namedFile struct {
	path string
	info fs.FileInfo
}

func (f namedFile) inPlace(fsys segment.FS) bool {
	info, err := fsys.Stat(f.path)
	return err == nil && os.SameFile(info, f.info)
}

// identify switches to a segment. The caller must then verify by name, which shows that the lock file is the store's.
func (t *openTail) identify(dir *storedir.Dir, seg *segment.Segment) {
	*t = openTail{}
	if seg == nil {
		return
	}
	file, err := seg.Stat()
	if err != nil {
		return
	}
	lockPath := dir.Path(storedir.LockFile)
	lock, err := dir.FS.Stat(lockPath)
	if err != nil {
		return
	}
	*t = openTail{segment: seg, file: namedFile{dir.Path(segmentName(seg.Base())), file}, lock: namedFile{lockPath, lock}}
}

// has reports whether the segment and the lock file are in place, and the segment has records at all the log offsets.
func (t *openTail) has(dir *storedir.Dir, offsets ...int64) bool {
	if t.segment == nil {
		return false
	}
	for _, at := range offsets {
		if at < t.segment.Base() || at >= t.segment.End() {
			return false
		}
		_, err := t.segment.ReadAt(t.head[:], at)
		if err != nil || !startsRecord(t.head[:], t.segment, at) {
			return false
		}
	}
	return t.file.inPlace(dir.FS) && t.lock.inPlace(dir.FS)
}
