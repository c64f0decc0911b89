package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

// A File is a snapshot that is replaced atomically; segment.StateFile lists what a power cut leaves.
// It is not safe for concurrent use.
type File struct {
	// Replay, if set, applies the changes made since the snapshot that a load has parsed, or since the empty
	// state if found is false. It returns their number, and damage if others cannot be read.
	Replay func(found bool) (changes int, damage, err error)
	// Now gives the time in the names of damaged files.
	Now func() time.Time

	fs         segment.FS
	file       *segment.StateFile
	tracker    *Tracker
	raw        bool
	generation int64 // including the changes in a journal

	makeDir    bool                           // the directory may not be durable yet
	useBallast func(write func() error) error // nil unless the file is padded
	paddedSize int                            // of the loaded version, or of all three once they have grown

	// The outcome of the last load:
	sealed int64 // the generation in the snapshot, which each save updates; 0 if it has none
	backup error // why the backup was used
	loss   error // why saved changes may be missing
}

// NewFile returns the file at path. It reads nothing yet. log may be nil.
func NewFile(fsys segment.FS, path string, log *slog.Logger) *File {
	tracker := Track(fsys, path, log)
	if tracker.spec.Private {
		fsys = segment.Private(fsys)
	}
	return &File{Now: time.Now, fs: fsys, file: segment.NewStateFile(fsys, path), tracker: tracker}
}

// NewRawFile is NewFile for content that is no JSON object. It gets no checksum or generation, so only its
// deletion, and damage that its parser finds, are noticed.
func NewRawFile(fsys segment.FS, path string, log *slog.Logger) *File {
	f := NewFile(fsys, path, log)
	f.raw = true
	return f
}

// NewFileWithDir is NewFile for a file whose directory the first Save creates.
func NewFileWithDir(fsys segment.FS, path string, log *slog.Logger) *File {
	f := NewFile(fsys, path, log)
	f.makeDir = true
	return f
}

// Path returns the file's path.
func (f *File) Path() string { return f.file.Path() }

// Loss returns why the last load may lack changes that were saved, or nil.
func (f *File) Loss() error { return f.loss }

// Backup returns why the last load used the backup, or nil. A power cut during a save causes that without a loss.
func (f *File) Backup() error { return f.backup }

// Read passes the verified file to parse, or its backup if that fails. It changes and reports nothing.
// If there are files but none may be used, the error wraps segment.ErrStateLost.
func (f *File) Read(parse func(data []byte) error) (found bool, err error) {
	return f.read(parse, f.tracker.Noted()) // noted first, because another File may be saving to this path
}

func (f *File) read(parse func(data []byte) error, noted int64) (found bool, err error) {
	f.generation, f.loss = 0, nil
	found, f.backup, err = f.file.Load(func(data []byte) error {
		err := segment.VerifyState(data)
		if err == nil {
			err = parse(data)
		}
		if err == nil {
			f.generation, f.paddedSize = generationOf(data), len(data)
		}
		return err
	})
	f.sealed = f.generation
	switch {
	case errors.Is(err, segment.ErrStateLost):
		f.loss = errors.New("it is damaged, and has no usable backup")
	case err != nil:
		return false, err
	case f.damaged():
		f.loss = fmt.Errorf("it is damaged (%w)", f.backup)
	}
	if err := f.replay(found); err != nil {
		return false, err
	}
	f.checkGeneration(found, noted)
	if err == nil && f.loss != nil && f.tracker.spec.Policy == Discard {
		return false, fmt.Errorf("%w: %s: %s", segment.ErrStateLost, f.Path(), f.loss.Error())
	}
	return found, err
}

// damaged reports whether the backup stands in for a file that exists.
func (f *File) damaged() bool { return f.backup != nil && !errors.Is(f.backup, fs.ErrNotExist) }

func (f *File) replay(found bool) error {
	if f.Replay == nil {
		return nil
	}
	changes, damage, err := f.Replay(found)
	f.generation += int64(changes)
	if f.loss == nil {
		f.loss = damage
	}
	return err
}

// unsealed is noted for a file without a generation. Such a backup counts as one less, so that a start notices if
// only the backup is left.
const unsealed = exists + 1

// checkGeneration compares what was loaded with the manifest.
func (f *File) checkGeneration(found bool, noted int64) {
	switch {
	case f.loss != nil:
	case !found:
		f.loss = compare(f.generation, noted)
	case f.backup == nil && f.sealed == 0: // another program has written it since
	case f.backup == nil:
		f.loss = compare(f.generation, noted)
	case max(f.generation, exists) < noted, f.tracker.spec.Policy == Discard && noted == 0 && !f.interrupted():
		f.loss = errors.New("it is missing, and its backup is older")
	}
}

// interrupted reports whether a power cut during a save can explain that only the backup was found.
func (f *File) interrupted() bool {
	next, _ := f.fs.ReadFile(f.Path() + ".tmp") // without it, no save was in progress
	return f.sealed == 0 || generationOf(next) > f.sealed
}

// Load is Read, and applies the file's policy to a loss. If found is false, the caller must drop what it has parsed.
//
//	step                        the next start after a power cut
//	save the problem            finds the same loss, and keeps one problem
//	rename damaged files        finds them missing, or the last one still damaged
//	lower the manifest's entry  finds no loss, but the problem
func (f *File) Load(parse func(data []byte) error) (found bool, err error) {
	found, err = f.Read(parse)
	unusable := errors.Is(err, segment.ErrStateLost)
	switch {
	case err != nil && (!unusable || f.tracker.spec.Policy == Refuse):
		return false, err
	case f.loss == nil:
		if found {
			f.adopt()
		}
		return found, nil
	case unusable && f.tracker.spec.Policy == Discard:
		f.generation = 0
	}
	var suffixes []string
	if unusable {
		suffixes = []string{".journal.bak", ".journal", ".bak", ""}
	} else if f.damaged() {
		suffixes = []string{""}
	}
	return found, f.tracker.recover(f.loss, f.generation, func() error { return f.setAside(suffixes) })
}

// adopt notes the loaded snapshot, unless the manifest knows the file.
func (f *File) adopt() {
	switch {
	case f.sealed > 0:
		f.tracker.adopt(f.sealed)
	case f.raw || f.backup != nil:
		f.tracker.adopt(exists)
	default:
		f.tracker.adopt(unsealed)
	}
}

// setAside keeps the files with these suffixes under names that no load reads.
func (f *File) setAside(suffixes []string) error {
	if len(suffixes) == 0 {
		return nil
	}
	f.file = segment.NewStateFile(f.fs, f.Path()) // the next save has nothing to make a backup of
	mark := fmt.Sprintf(".damaged-%d", f.Now().UnixMilli())
	for _, suffix := range suffixes {
		if err := IgnoreMissing(f.fs.Rename(f.Path()+suffix, f.Path()+suffix+mark)); err != nil {
			return fmt.Errorf("cannot rename a damaged file: %w", err)
		}
	}
	return IgnoreMissing(f.fs.SyncDir(filepath.Dir(f.Path())))
}

// LoadJSON loads a file that encoding/json decodes. It returns nil if there is no usable one. check may be nil.
func LoadJSON[T any](f *File, check func(*T) error) (*T, error) {
	var loaded *T
	found, err := f.Load(func(data []byte) error {
		loaded = new(T)
		if err := json.Unmarshal(data, loaded); err != nil || check == nil {
			return err
		}
		return check(loaded)
	})
	if !found {
		return nil, err
	}
	return loaded, err
}

// LoadValue is LoadJSON without a check. It returns the zero value if there is no usable file.
func LoadValue[T any](f *File) (T, error) {
	loaded, err := LoadJSON[T](f, nil)
	return *cmp.Or(loaded, new(T)), err
}

// Save replaces the file. If it returns nil the new version is durable; otherwise a start finds the old or the new one.
func (f *File) Save(text Text) error {
	if f.makeDir {
		dir := filepath.Dir(f.Path())
		if err := errors.Join(f.fs.MkdirAll(dir), f.fs.SyncDir(filepath.Dir(dir))); err != nil {
			return err
		}
		f.makeDir = false
	}
	if f.useBallast != nil {
		return f.savePadded(text)
	}
	return f.replace(text)
}

func (f *File) replace(text Text) error {
	next, err := f.Next(text)
	if err != nil {
		return err
	}
	return f.Commit(next)
}

// A Version is the exact content that a file is about to get.
type Version struct {
	Content    Text
	generation int64
}

// Next returns what Save would write, for a caller that needs its checksum.
func (f *File) Next(text Text) (Version, error) { return f.version(text, f.nextGeneration()) }

func (f *File) nextGeneration() int64 { return max(f.generation, f.tracker.Noted()) + 1 }

func (f *File) version(text Text, generation int64) (Version, error) {
	if f.raw {
		return Version{text, exists}, nil
	}
	content, err := seal(text, generation)
	if err != nil {
		return Version{}, fmt.Errorf("cannot encode %s: %w", f.Path(), err)
	}
	return Version{content, generation}, nil
}

// Commit saves a result of Next.
func (f *File) Commit(v Version) error {
	if f.sealed == 0 { // a power cut during this save may leave only a backup without a generation
		if err := f.tracker.lower(exists); err != nil {
			return f.tracker.failed(err)
		}
	}
	if err := f.file.SaveFrom(v.Content); err != nil {
		return f.tracker.failed(err)
	}
	f.generation, f.sealed = v.generation, v.generation
	f.tracker.Saved(f.generation)
	return nil
}

// Append makes a change durable as a line of the journal that Replay reads.
func (f *File) Append(j *Journal, change []byte) error {
	if err := j.Append(change); err != nil {
		return f.tracker.failed(err)
	}
	f.generation++
	f.tracker.Saved(f.generation)
	return nil
}

// Remove durably deletes the file. A power cut may leave it, or its backup.
func (f *File) Remove() error {
	if err := Forget(f.tracker); err != nil {
		return err
	}
	for _, suffix := range [...]string{".tmp", ".old", ".bak", ""} {
		if err := IgnoreMissing(f.fs.Remove(f.Path() + suffix)); err != nil {
			return err
		}
	}
	f.file, f.generation = segment.NewStateFile(f.fs, f.Path()), 0
	return IgnoreMissing(f.fs.SyncDir(filepath.Dir(f.Path())))
}

// IgnoreMissing returns err, or nil if err says that a file does not exist.
func IgnoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
