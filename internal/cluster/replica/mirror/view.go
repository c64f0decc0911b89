package mirror

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A view is a segment.FS that reports changes to a Source.
type view struct {
	segment.FS
	source *Source
	waits  bool // syncs wait for slaves
}

// Private lets segment.Private reach the wrapped file system.
func (v view) Private() segment.FS {
	v.FS = segment.Private(v.FS)
	return v
}

// relative returns the path of name within the store. For a name outside, the result is not a valid path.
func (v view) relative(name string) string {
	rel, err := filepath.Rel(v.source.store.dir, name)
	if err != nil {
		return ""
	}
	return filepath.ToSlash(rel)
}

// Create implements segment.FS.
func (v view) Create(name string) (segment.File, error) {
	s, rel := v.source, v.relative(name)
	if !state.IsReplicated(rel) {
		return v.FS.Create(name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := v.FS.Create(name)
	if err != nil {
		return nil, err
	}
	s.unlink(rel) // in case another program has removed a file that is still open
	s.nameChanged(rel)
	s.record(op{kind: opCreate, name: rel})
	return &file{File: f, view: v, inode: s.openInode(rel)}, nil
}

// Open implements segment.FS.
func (v view) Open(name string) (segment.File, error) {
	s, rel := v.source, v.relative(name)
	if !state.IsReplicated(rel) {
		return v.FS.Open(name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := v.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return &file{File: f, view: v, inode: s.openInode(rel)}, nil
}

// Rename implements segment.FS. Slaves remove a file that gets a name of another class, as in quarantine.
// The opposite direction is rejected, because slaves lack the content.
func (v view) Rename(oldName, newName string) error {
	s, from, to := v.source, v.relative(oldName), v.relative(newName)
	switch {
	case slices.Contains(replicatedDirs, from), slices.Contains(replicatedDirs, to), !state.IsReplicated(from) && state.IsReplicated(to):
		return fmt.Errorf("cannot rename %s to %s: slaves cannot repeat that", oldName, newName)
	case !state.IsReplicated(from):
		return v.FS.Rename(oldName, newName)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := v.FS.Rename(oldName, newName); err != nil || from == to {
		return err
	}
	if !state.IsReplicated(to) {
		s.recordRemoval(from)
		return nil
	}
	s.unlink(to)
	if n := s.inodes[from]; n != nil {
		delete(s.inodes, from)
		n.name, s.inodes[to] = to, n
	}
	s.nameChanged(from)
	s.nameChanged(to)
	s.record(op{kind: opRename, name: from, data: []byte(to)})
	return nil
}

// Remove implements segment.FS.
func (v view) Remove(name string) error {
	s, rel := v.source, v.relative(name)
	if !state.IsReplicated(rel) {
		return v.FS.Remove(name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := v.FS.Remove(name); err != nil {
		return err
	}
	s.recordRemoval(rel)
	return nil
}

// recordRemoval records that the file rel is gone. It needs mu.
func (s *Source) recordRemoval(rel string) {
	s.unlink(rel)
	s.nameChanged(rel)
	s.record(op{kind: opRemove, name: rel})
}

// RemoveAll implements segment.FS.
func (v view) RemoveAll(name string) error {
	rel := v.relative(name)
	if state.IsReplicated(rel) {
		return state.IgnoreMissing(v.Remove(name))
	}
	if slices.Contains(replicatedDirs, rel) {
		names, err := v.source.store.replicatedFiles()
		for _, n := range names {
			if rel == "." || rel == path.Dir(n) {
				err = errors.Join(err, state.IgnoreMissing(v.Remove(v.source.store.path(n))))
			}
		}
		if err != nil {
			return err
		}
	}
	return v.FS.RemoveAll(name)
}

// SyncDir implements segment.FS. The sync is recorded first, so that master and slaves perform it in parallel.
func (v view) SyncDir(dir string) error {
	seq := v.source.recordDirSync(v.relative(dir))
	if err := v.FS.SyncDir(dir); err != nil || !v.waits {
		return err
	}
	if err := v.source.await(seq); err != nil {
		return fmt.Errorf("replicate %s: %w", dir, err)
	}
	return nil
}
