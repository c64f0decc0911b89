package mirror

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxUnsynced bounds the changed names that a Target remembers for one directory.
const maxUnsynced = 4096

var errTargetClosed = errors.New("the mirror's target is closed")

// A Target applies the stream of one feed to a slave's store. It is not safe for concurrent use,
// and a store has at most one at a time.
type Target struct {
	store    store
	changed  func(rel string)
	manifest *state.Store // nil unless it is kept
	files    fileCache
	staging  *staging                   // the snapshot being received
	live     bool                       // the snapshot is installed
	unsynced map[string]map[string]bool // by directory: names to report after its next sync
	err      error
}

// NewTarget returns a target for the store in dir. changed is called, from Apply, once a file's new content is
// complete and synced or the file is removed, and for every file after a snapshot. It must not block.
func NewTarget(fsys segment.FS, dir string, changed func(rel string)) *Target {
	s := store{fsys, dir}
	return &Target{store: s, changed: changed, files: fileCache{store: s}, unsynced: map[string]map[string]bool{}}
}

// Apply applies the data of one chunk, including its syncs. It touches only Replicated files, except that
// a snapshot also removes the timer index. After an error, every call fails.
func (t *Target) Apply(data []byte) error {
	for t.err == nil && len(data) > 0 {
		o, rest, err := decodeOp(data)
		if err != nil {
			t.err = fmt.Errorf("invalid change of a state file: %w", err)
		} else if err := t.apply(o); err != nil {
			t.err = fmt.Errorf("mirror state files: %s %q: %w", o.kind, o.name, err)
		}
		data = rest
	}
	return t.err
}

// Close releases the target's files, and discards an incomplete snapshot.
func (t *Target) Close() error {
	err := t.files.close()
	if t.staging != nil {
		err = errors.Join(err, t.staging.close(), Recover(t.store.fs, t.store.dir))
	}
	t.staging, t.err = nil, errTargetClosed
	return err
}

func (t *Target) apply(o op) (err error) {
	switch {
	case t.live:
		return t.applyLive(o)
	case t.staging == nil && o.kind == opBegin:
		t.staging, err = newStaging(t.store)
		return err
	case t.staging == nil:
		return errors.New("the stream does not begin with a snapshot")
	case o.kind != opCommit:
		return t.staging.apply(o)
	}
	names, err := t.install()
	if err != nil {
		return err
	}
	t.staging, t.live = nil, true
	for _, name := range names {
		t.report(name)
	}
	return nil
}

// applyLive repeats an operation of the master on the store's own files.
func (t *Target) applyLive(o op) error {
	switch o.kind {
	case opBarrier:
		return nil
	case opNote:
		return t.note(o.name, o.generation())
	case opCreate:
		return t.create(o.name)
	case opWrite, opTruncate:
		return t.files.apply(o.name, o)
	case opSync:
		err := t.files.apply(o.name, o)
		if err == nil {
			t.report(o.name)
		}
		return err
	case opRename:
		return t.rename(o.name, o.newName())
	case opRemove:
		err := errors.Join(t.files.close(), state.IgnoreMissing(t.store.fs.Remove(t.store.path(o.name))))
		if err == nil {
			t.report(o.name)
		}
		return err
	case opSyncDir:
		return t.syncDir(o.name)
	}
	return errors.New("the snapshot is already complete")
}

func (t *Target) create(name string) error {
	if err := t.store.makeDir(path.Dir(name)); err != nil {
		return err
	}
	_, err := t.files.create(name, name)
	if errors.Is(err, fs.ErrExist) { // an operator has deleted the master's file
		if err = t.store.fs.Remove(t.store.path(name)); err == nil {
			_, err = t.files.create(name, name)
		}
	}
	return err
}

func (t *Target) rename(from, to string) error {
	if err := errors.Join(t.files.close(), t.store.makeDir(path.Dir(to))); err != nil {
		return err
	}
	if err := t.store.fs.Rename(t.store.path(from), t.store.path(to)); err != nil {
		return err
	}
	return errors.Join(t.reportAfterSync(from), t.reportAfterSync(to))
}

// reportAfterSync defers the report of a renamed file, because a state file is replaced in several renames.
func (t *Target) reportAfterSync(name string) error {
	dir := path.Dir(name)
	if t.unsynced[dir] == nil {
		t.unsynced[dir] = map[string]bool{}
	}
	t.unsynced[dir][name] = true
	if len(t.unsynced[dir]) > maxUnsynced {
		return t.syncDir(dir)
	}
	return nil
}

func (t *Target) syncDir(dir string) error {
	if err := state.IgnoreMissing(t.store.fs.SyncDir(t.store.path(dir))); err != nil {
		return err
	}
	for name := range t.unsynced[dir] {
		t.report(name)
	}
	clear(t.unsynced[dir])
	return nil
}

func (t *Target) report(name string) {
	if t.changed != nil && !isTemporary(name) {
		t.changed(name)
	}
}
