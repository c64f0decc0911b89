package mirror

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

const manifestFile = stagingDir + "/manifest"

// A manifest lists the files of a complete snapshot. Its presence commits the snapshot.
//
// The steps, and what Recover does after a power cut in each:
//
//	write and sync the copies, sync all directories   discards them; the store is unchanged
//	write and sync manifest.tmp                       the same
//	rename it to manifest, sync the directory         discards or installs the snapshot
//	rename the copies into the store                  installs it; a missing copy has been renamed
//	remove other Replicated files and timer/          the same
//	sync all directories                              the same
//	remove the manifest, sync the directory           the same, which changes nothing
//	remove the staging directory                      removes it
//
// Later changes are applied only after the last step, so no installation can undo them.
type manifest struct {
	// Files maps each name to the number of its copy in stagingDir, or to 0 if the store's file stays.
	Files map[string]int `json:"files"`
}

func (m manifest) save(s store) error {
	object, err := json.Marshal(m)
	if err != nil {
		return err
	}
	// The names of the files that stay must be durable too: an earlier stream may have ended after a rename.
	if err := syncDirs(s); err != nil {
		return err
	}
	file, err := s.fs.Create(s.path(manifestFile + ".tmp"))
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(segment.EncodeState(object), 0); err == nil {
		err = file.Sync()
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return s.fs.Rename(s.path(manifestFile+".tmp"), s.path(manifestFile))
}

// install moves a committed snapshot into the store, and returns the files that it has removed. It is idempotent.
func (m manifest) install(s store) (removed []string, err error) {
	if err := s.fs.SyncDir(s.path(stagingDir)); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(m.Files)) {
		if m.Files[name] == 0 {
			continue
		}
		if err := s.makeDir(path.Dir(name)); err != nil {
			return nil, err
		}
		if err := state.IgnoreMissing(s.fs.Rename(s.path(copyName(m.Files[name])), s.path(name))); err != nil {
			return nil, err
		}
	}
	if removed, err = m.removeOthers(s); err != nil {
		return nil, err
	}
	if err := syncDirs(s); err != nil {
		return nil, err
	}
	if err := s.fs.Remove(s.path(manifestFile)); err != nil {
		return nil, err
	}
	return removed, removeStaging(s)
}

// removeOthers removes the Replicated files that the snapshot lacks. It also removes the timer index, which is valid
// only together with the timer checkpoint that was written for it. A promoted slave rebuilds it from the log.
func (m manifest) removeOthers(s store) (removed []string, err error) {
	names, err := s.replicatedFiles()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, listed := m.Files[name]; listed {
			continue
		}
		if err := s.fs.Remove(s.path(name)); err != nil {
			return nil, err
		}
		removed = append(removed, name)
	}
	return removed, s.fs.RemoveAll(s.path(timerDir))
}

func syncDirs(s store) error {
	for _, dir := range append([]string{stagingDir}, replicatedDirs...) {
		if err := state.IgnoreMissing(s.fs.SyncDir(s.path(dir))); err != nil {
			return err
		}
	}
	return nil
}

// removeStaging removes the staging directory, which has no manifest. It makes that absence durable first.
func removeStaging(s store) error {
	if err := s.fs.SyncDir(s.path(stagingDir)); err != nil {
		return state.IgnoreMissing(err)
	}
	return s.fs.RemoveAll(s.path(stagingDir))
}

// Recover completes the installation of a committed snapshot in dir, or discards an incomplete one.
// Call it before the store is opened.
func Recover(fsys segment.FS, dir string) error {
	s := store{fsys, dir}
	m, err := loadManifest(s)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = removeStaging(s)
	case err == nil:
		_, err = m.install(s)
	}
	if err != nil {
		return fmt.Errorf("recover the snapshot of state files in %s: %w", s.path(stagingDir), err)
	}
	return nil
}

func loadManifest(s store) (m manifest, err error) {
	text, err := s.fs.ReadFile(s.path(manifestFile))
	if err != nil {
		return m, err
	}
	if err := segment.DecodeState(text, &m); err != nil {
		return m, fmt.Errorf("damaged manifest: %w", err)
	}
	if m.Files == nil {
		return m, errors.New("damaged manifest: no list of files")
	}
	for name := range m.Files {
		if err := validateName(name); err != nil {
			return m, fmt.Errorf("damaged manifest: %w", err)
		}
	}
	return m, nil
}
