package keyindex

import (
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// The directories of index files: RocketMQ's broker reads the first, and only files of its own size.
const (
	rocketMQDir = "index"
	otherDir    = "keyindex"
)

// Dirs returns the names of the directories that may have index files.
func Dirs() []string { return []string{rocketMQDir, otherDir} }

// compact is the geometry for a disk that is too small for RocketMQ's. It equals a sidecar's.
var compact = index.Geometry{Slots: 1 << 16, Entries: 1 << 18}

// fitToDisk replaces RocketMQ's geometry by compact on a disk that has no space for four such files,
// because a file is only deleted as a whole. It removes the files of the geometry that it did not choose.
func fitToDisk(dir *storedir.Dir, g index.Geometry) (index.Geometry, error) {
	if g != index.RocketMQ {
		return g, nil
	}
	unused := otherDir
	if _, total, err := dir.Space(); err == nil && 0 < total && total < 4*g.Size() {
		g, unused = compact, rocketMQDir
	}
	if found, err := dir.Exists(unused); err != nil || !found {
		return g, err
	}
	dir.Logger.Info("rebuilding the key index in files that suit the size of the disk", "file_bytes", g.Size())
	return g, dir.FS.RemoveAll(dir.Path(unused))
}

// Trim deletes the files that index only deleted records, and reports whether there were any. A
// checkpoint should follow: recovery rebuilds an index that has fewer entries than the last one states.
func (x *Index) Trim() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.recovered || x.closed {
		return false
	}
	files := x.files.Files()
	x.removeOld()
	return x.files.Files() < files
}

// removeOld deletes the files that index no segment.
func (x *Index) removeOld() { x.files.RemoveBefore(x.log.Base()) }
