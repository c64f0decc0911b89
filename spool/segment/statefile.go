package segment

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
)

// A StateFile is a small file that is only ever replaced as a whole. The
// version before stays beside it with the suffix .bak, and the one before that,
// with the suffix .tmp, gives its room to the next: a disk without a free byte
// takes new versions, as long as they need no further block. It is not safe for
// concurrent use.
//
// Save, line by line, and what a power cut after each line leaves:
//
//	sync the directory      F is the old version; only where that failed last time
//	write F.tmp, sync it    the same
//	rename F.bak to F.old   the same
//	rename F to F.bak       no F: Load takes F.bak, the old version
//	rename F.tmp to F       F is the new version
//	rename F.old to F.tmp   the same
//	sync the directory      F is durably the new version
type StateFile struct {
	fs   FS
	path string
	good bool // the file at path was loaded or saved whole: it may become .bak

	roomy bool // there is a .tmp with room for the next version
	named bool // the names are durable: what is .tmp now is that after a power cut, too
}

// ErrStateLost tells that a state file and its backup are both unreadable.
var ErrStateLost = errors.New("neither the file nor its backup can be read")

// NewStateFile returns the state file at path; nothing is read yet.
func NewStateFile(fsys FS, path string) *StateFile { return &StateFile{fs: fsys, path: path} }

// Path is the file's name.
func (f *StateFile) Path() string { return f.path }

// Load passes the file's content to parse, and that of the backup if the file
// is missing, parse refuses it, or the device cannot read it. found is false when
// neither exists. With both there but unusable the error wraps ErrStateLost.
// fallback tells why the backup was used, nil if it was not. A file that cannot be
// read for another reason, as a lack of handles or rights, is an error, not a
// reason to go back to an older state: it may well be whole.
func (f *StateFile) Load(parse func(data []byte) error) (found bool, fallback, err error) {
	f.good = false
	mainErr, readable := f.try(f.path, parse)
	if mainErr == nil {
		f.good = true
		return true, nil, nil
	}
	if !readable {
		return false, nil, fmt.Errorf("load state: %w", mainErr)
	}
	bakErr, _ := f.try(f.path+".bak", parse)
	switch {
	case bakErr == nil:
		return true, mainErr, nil
	case errors.Is(mainErr, fs.ErrNotExist) && errors.Is(bakErr, fs.ErrNotExist):
		return false, nil, nil
	}
	// The reasons are text here: one of them may be "does not exist", which must
	// not make the whole look like a state that was never saved.
	return false, nil, fmt.Errorf("%w: %s: %s; %s.bak: %s", ErrStateLost, f.path, mainErr.Error(), f.path, bakErr.Error())
}

// try reads and parses one file. readable is false when it is there and could
// not be read.
func (f *StateFile) try(path string, parse func([]byte) error) (err error, readable bool) {
	data, err := f.fs.ReadFile(path)
	if err != nil {
		return err, errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO)
	}
	return parse(data), true
}

// Save replaces the file. On return without error the new version is durable;
// after an error the file holds the old or the new version.
func (f *StateFile) Save(data []byte) error {
	return f.SaveFrom(func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// SaveFrom is Save for content that is produced in pieces. It may call write more than once.
func (f *StateFile) SaveFrom(write func(io.Writer) error) error {
	w, err := f.writeNext(write)
	if err == nil {
		err = errors.Join(w.Sync(), w.Close())
	}
	if err == nil {
		err = f.rename()
	}
	if err == nil {
		f.makeRoom(write)
		err = f.syncNames()
	}
	if err != nil {
		return fmt.Errorf("save %s: %w", f.path, err)
	}
	return nil
}

func (f *StateFile) syncNames() error {
	err := f.fs.SyncDir(filepath.Dir(f.path))
	f.named = err == nil
	return err
}

// makeRoom writes a file for the next version to be written over, as long as there is no
// old one that can be. It is wanted, not needed.
func (f *StateFile) makeRoom(like func(io.Writer) error) {
	if f.roomy {
		return
	}
	if w, err := f.writeNext(like); err == nil {
		f.roomy = w.Close() == nil
	}
}

// writeNext writes the next version into the room of an old one.
func (f *StateFile) writeNext(write func(io.Writer) error) (File, error) {
	tmp := f.path + ".tmp"
	w, err := f.fs.Open(tmp)
	there := err == nil
	if errors.Is(err, fs.ErrNotExist) {
		w, err = f.fs.Create(tmp)
	}
	if err != nil {
		return nil, err
	}
	if there && !f.named { // on the disk it may still be the only whole version
		err = f.syncNames()
	}
	if err == nil {
		err = overwrite(w, write)
	}
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// overwrite replaces the content of a file by the output of write.
func overwrite(file File, write func(io.Writer) error) error {
	at := io.NewOffsetWriter(file, 0)
	buffered := bufio.NewWriterSize(at, 32<<10)
	if err := write(buffered); err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return err
	}
	size, err := at.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	return file.Truncate(size)
}

// rename gives the three versions their names. A file that is not good is no backup:
// the one that there is stays.
func (f *StateFile) rename() error {
	type step struct {
		from, to string
		optional bool
	}
	steps := []step{{".tmp", "", false}}
	if f.good {
		steps = []step{{".bak", ".old", true}, {"", ".bak", false}, {".tmp", "", false}, {".old", ".tmp", true}}
	}
	f.good, f.named = false, false
	for _, s := range steps {
		err := f.fs.Rename(f.path+s.from, f.path+s.to)
		if err != nil && !(s.optional && errors.Is(err, fs.ErrNotExist)) {
			return err
		}
		f.roomy = err == nil && s.to == ".tmp"
	}
	f.good = true
	return nil
}

// SetAside gives the file and its backup names with a suffix, so that they are kept
// when a new state begins. One that is missing is passed over.
func (f *StateFile) SetAside(suffix string) error {
	f.good = false
	for _, path := range []string{f.path, f.path + ".bak"} {
		if err := f.fs.Rename(path, path+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set aside: %w", err)
		}
	}
	return f.fs.SyncDir(filepath.Dir(f.path))
}
