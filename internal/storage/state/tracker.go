package state

import (
	"cmp"
	"errors"
	"log/slog"
	"path"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/spool/segment"
)

// Lost is reported when a start has found a state file missing, damaged or outdated. See docs/reference/storage.md#recovery.
//
// Each file's Spec has its own fix.
var Lost = health.Kind{Code: "state-lost", Severity: health.Degraded, Fix: "Repair what the file's loss has caused. Then run 'sluice status dismiss'."}

// NotSaved is reported when a state file cannot be written for another reason than a full disk. A restart may then repeat messages.
var NotSaved = health.Kind{Code: "state-not-saved", Severity: health.Degraded,
	Fix: "Repair the disk or the directory. This ends with the file's next save, or with 'sluice status dismiss'."}

// ErrSteppedDown fails a save that was waiting for the slaves when the master's role ended. The disk is not at fault,
// so it causes no NotSaved.
var ErrSteppedDown = errors.New("this master has stopped or stepped down")

// errMissing is the cause of the loss of a file that does not exist.
var errMissing = errors.New("it is missing or unreadable")

// exists is the generation of a file of which nothing else is known.
const exists = 1

// A Tracker connects one file with its spec and its store. A generation is any positive number that grows with
// each durable change of the file. It is safe for concurrent use.
type Tracker struct {
	spec  Spec
	path  string
	log   *slog.Logger
	store *Store // nil if the file has none, or if its loss does not matter
	name  string // relative to the store
}

// Track returns the Tracker of the file at path. log may be nil.
func Track(fsys segment.FS, path string, log *slog.Logger) *Tracker {
	t := &Tracker{spec: specAt(path), path: path, log: cmp.Or(log, slog.New(slog.DiscardHandler))}
	if marked, ok := fsys.(storeFS); ok && t.spec.Policy != Rebuild {
		if rel, err := filepath.Rel(marked.store.root, path); err == nil && filepath.IsLocal(rel) {
			t.store, t.name, t.log = marked.store, filepath.ToSlash(rel), cmp.Or(log, marked.store.log)
		}
	}
	return t
}

// Noted returns the generation that the file is known to have reached, or 0.
func (t *Tracker) Noted() int64 {
	if t.store == nil {
		return 0
	}
	return t.store.manifest.generation(t.name)
}

// Saved notes that a generation is durable.
func (t *Tracker) Saved(generation int64) {
	if t.store != nil {
		t.store.manifest.raise(t.name, generation)
		t.store.noteSave(t.name, nil)
	}
}

// failed notes the failure of a save, and returns it.
func (t *Tracker) failed(err error) error {
	if t.store != nil && !segment.NoSpace(err) && !errors.Is(err, ErrSteppedDown) {
		t.store.noteSave(t.name, err)
	}
	return err
}

// Adopt notes that a file exists which an earlier release or a master has written.
func (t *Tracker) Adopt() { t.adopt(exists) }

func (t *Tracker) adopt(generation int64) {
	// A killed process may have left the file's name in the page cache.
	if t.store != nil && t.Noted() == 0 && t.store.fs.SyncDir(filepath.Dir(t.path)) == nil {
		t.Saved(generation)
	}
}

func (t *Tracker) lower(generation int64) error {
	if t.store == nil {
		return nil
	}
	return t.store.manifest.lower(generation, t.name)
}

// Forget durably stops expecting files of one store, with one sync. Call it before they are removed, or their
// generation falls.
func Forget(trackers ...*Tracker) error {
	if len(trackers) == 0 || trackers[0].store == nil {
		return nil
	}
	names := make([]string, len(trackers))
	for i, t := range trackers {
		names[i] = t.name
	}
	return trackers[0].store.manifest.lower(0, names...)
}

// Expected returns the names of the files in a directory that are known to have been saved.
func Expected(fsys segment.FS, dir string) (names []string) {
	t := Track(fsys, filepath.Join(dir, "any"), nil)
	if t.store == nil {
		return nil
	}
	for _, rel := range t.store.manifest.names(func(rel string) bool { return path.Dir(rel) == path.Dir(t.name) }) {
		names = append(names, path.Base(rel))
	}
	return names
}

// compare returns the cause of a loss if the file has reached a later generation than the loaded one.
func compare(loaded, noted int64) error {
	switch {
	case loaded >= noted:
		return nil
	case loaded == 0:
		return errMissing
	}
	return errors.New("it is older than its last saved version")
}

// Check reports a loss if the file has reached a later generation than the loaded one, which is 0 for none.
func (t *Tracker) Check(loaded int64) {
	if cause := compare(loaded, t.Noted()); cause != nil {
		t.Lost(cause, loaded)
	}
}

// Lost reports a loss. The file continues from the loaded generation.
func (t *Tracker) Lost(cause error, loaded int64) {
	_ = t.recover(cause, loaded, func() error { return nil })
}

// recover reports a loss, calls repair and returns its error, and accepts the loaded generation. If the problem
// cannot be saved, the manifest stays as it is, so that the next start finds the loss again.
func (t *Tracker) recover(cause error, loaded int64, repair func() error) error {
	if t.spec.Policy == Rebuild {
		t.log.Warn("cannot recover a state file; rebuilding it", "path", t.path, "err", cause)
	} else {
		t.log.Error("cannot recover a state file; "+t.spec.Effect, "path", t.path, "err", cause)
	}
	if t.store == nil {
		return repair()
	}
	p := Lost.Problemf(t.name, "cannot recover %s: %v; %s", t.name, cause, t.spec.Effect)
	p.Fix = t.spec.Fix + ". Then run 'sluice status dismiss'."
	t.store.Report(p)
	saved := t.store.Save()
	if err := repair(); err != nil || !saved {
		return err
	}
	if err := t.lower(loaded); err != nil {
		t.log.Warn("the next start will report this loss again", "path", t.path, "err", err)
	}
	return nil
}
