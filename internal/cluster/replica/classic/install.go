package classic

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/sluicemq/sluice/spool/segment"
)

// An installer writes the master's tables into the store.
//
// Each file is replaced atomically. A power cut between two files leaves tables of two polls, which is
// what a crash of the master leaves too: it saves each table by its own clock.
type installer struct {
	fs      segment.FS
	dir     string
	changed func(rel string)
	files   map[string]*installedFile
}

type installedFile struct {
	state *segment.StateFile
	sum   [sha256.Size]byte // of its content
}

func newInstaller(fsys segment.FS, dir string, changed func(rel string)) installer {
	return installer{fs: fsys, dir: dir, changed: changed, files: map[string]*installedFile{}}
}

// install durably replaces the tables that have changed, in order.
func (in *installer) install(tables []table) error {
	for _, t := range tables {
		sum := sha256.Sum256(t.data)
		if f := in.files[t.name]; f != nil && f.sum == sum {
			continue
		}
		if err := in.replace(t); err != nil {
			return fmt.Errorf("cannot install the master's %s: %w", t.name, err)
		}
		in.files[t.name].sum = sum
		in.changed(t.name)
	}
	return nil
}

func (in *installer) replace(t table) error {
	path := filepath.Join(in.dir, filepath.FromSlash(t.name))
	// The timer reads no backup, and only the first save of a StateFile is a single rename.
	if f := in.files[t.name]; f != nil && t.name != timerCheckFile {
		return f.state.Save(t.data)
	}
	if in.files[t.name] == nil {
		if err := in.prepare(path); err != nil {
			return err
		}
	}
	fsys := in.fs
	if t.name == usersFile {
		fsys = segment.Private(fsys)
	}
	f := &installedFile{state: segment.NewStateFile(fsys, path)}
	in.files[t.name] = f
	if t.name == timerWheelFile {
		return in.createMarker(path)
	}
	if err := f.state.Save(t.data); err != nil {
		return err
	}
	return in.removeJournals(path)
}

// prepare durably creates the directory of a file.
func (in *installer) prepare(path string) error {
	if err := in.fs.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	return in.fs.SyncDir(in.dir)
}

func (in *installer) createMarker(path string) error {
	file, err := in.fs.Create(path)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close(), in.fs.SyncDir(in.dir))
}

// removeJournals removes the changes that a Sluice master made to an earlier version of a table. A
// journal that a power cut brings back is ignored, because it names the checksum of another text.
func (in *installer) removeJournals(path string) error {
	for _, suffix := range []string{".journal.bak", ".journal"} {
		if err := in.fs.Remove(path + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
