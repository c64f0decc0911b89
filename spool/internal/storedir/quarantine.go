package storedir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"

	"github.com/sluicemq/sluice/spool/segment"
)

// QuarantineDir holds damaged files, and copies of bytes that were removed from the log.
const QuarantineDir = "quarantine"

// Quarantined returns the number of files put into quarantine since Open.
func (d *Dir) Quarantined() int64 { return d.quarantined.Load() }

// Quarantine moves the named files into quarantine. It ignores missing ones.
func (d *Dir) Quarantine(names ...string) error {
	for _, name := range names {
		if err := d.QuarantineAs(name, filepath.Base(name)); err != nil {
			return err
		}
	}
	return nil
}

// QuarantineAs moves a file or directory, if it exists, into quarantine under a unique name that starts with prefix.
func (d *Dir) QuarantineAs(name, prefix string) error {
	if exists, err := d.Exists(name); err != nil || !exists {
		return err
	}
	dir := d.Path(QuarantineDir)
	if err := d.FS.MkdirAll(dir); err != nil {
		return err
	}
	to, err := d.UnusedQuarantineName(prefix)
	if err != nil {
		return err
	}
	if err := d.FS.Rename(d.Path(name), d.Path(to)); err != nil {
		return err
	}
	d.quarantined.Add(1)
	return errors.Join(d.FS.SyncDir(filepath.Dir(d.Path(name))), d.FS.SyncDir(dir))
}

// derivedName matches the quarantined files of packed queues and of the key index.
var derivedName = regexp.MustCompile(`^(units|catalog[.a-z]*|\d{17})-\d+(-\d+)?$`)

// DeleteQuarantinedIndexes deletes the quarantined files that were derived from the log and have been
// rebuilt since. They contain no messages. A failure is ignored.
func (d *Dir) DeleteQuarantinedIndexes() {
	files, _ := d.FS.ReadDir(d.Path(QuarantineDir))
	for _, f := range files {
		if name := filepath.Join(QuarantineDir, f.Name()); derivedName.MatchString(f.Name()) && d.FS.Remove(d.Path(name)) == nil {
			d.Logger.Info("disk full; deleted a quarantined index file", "file", name)
		}
	}
}

// UnusedQuarantineName returns a name in the quarantine that consists of prefix and the time.
func (d *Dir) UnusedQuarantineName(prefix string) (string, error) {
	first := filepath.Join(QuarantineDir, fmt.Sprintf("%s-%d", prefix, d.Now().UnixMilli()))
	for name, n := first, 1; ; name, n = fmt.Sprintf("%s-%d", first, n), n+1 {
		if exists, err := d.Exists(name); err != nil || !exists {
			return name, err
		}
	}
}

// A Copy is a sparse file in quarantine. It is created by the first write of non-zero bytes, and
// replaces a file that an interrupted recovery left under the same name.
type Copy struct {
	dir  *Dir
	name string
	file segment.File
}

// NewCopy returns a Copy with a name inside QuarantineDir.
func (d *Dir) NewCopy(name string) *Copy { return &Copy{dir: d, name: name} }

// Write stores b, without its trailing zeros, at an offset.
func (c *Copy) Write(b []byte, at int64) error {
	if b = bytes.TrimRight(b, "\x00"); len(b) == 0 {
		return nil
	}
	if c.file == nil {
		if err := c.create(); err != nil {
			return err
		}
	}
	_, err := c.file.WriteAt(b, at)
	return err
}

func (c *Copy) create() error {
	fsys, path := c.dir.FS, c.dir.Path(c.name)
	if err := fsys.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := fsys.Create(path)
	if !errors.Is(err, fs.ErrExist) {
		c.file = f
		return err
	}
	if c.file, err = fsys.Open(path); err != nil {
		return err
	}
	return c.file.Truncate(0)
}

// Finish closes the copy and, unless writeErr is set, makes it durable. created is false if it had only zeros.
func (c *Copy) Finish(writeErr error) (created bool, err error) {
	switch d := c.dir; {
	case c.file == nil:
		return false, writeErr
	case writeErr != nil:
		return false, errors.Join(writeErr, c.file.Close())
	default:
		err = errors.Join(c.file.Sync(), c.file.Close(), d.FS.SyncDir(d.Path(QuarantineDir)), d.FS.SyncDir(d.Root))
		if err == nil {
			d.quarantined.Add(1)
		}
		return err == nil, err
	}
}
