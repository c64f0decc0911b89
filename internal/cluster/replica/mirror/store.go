package mirror

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A store is a store directory, addressed by relative paths.
type store struct {
	fs  segment.FS
	dir string
}

// HasState reports whether the store in dir has files that the mirror copies, other than cursors.
func HasState(fsys segment.FS, dir string) (bool, error) {
	files, err := store{fsys, dir}.replicatedFiles()
	return slices.ContainsFunc(files, func(rel string) bool { return !isCursorFile(rel) }), err
}

func (s store) path(rel string) string { return filepath.Join(s.dir, filepath.FromSlash(rel)) }

// replicatedFiles lists the Replicated files that exist.
func (s store) replicatedFiles() ([]string, error) {
	var names []string
	for _, dir := range replicatedDirs {
		entries, err := s.fs.ReadDir(s.path(dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("list state files: %w", err)
		}
		for _, e := range entries {
			if rel := path.Join(dir, e.Name()); !e.IsDir() && state.IsReplicated(rel) {
				names = append(names, rel)
			}
		}
	}
	return names, nil
}

// makeDir durably creates a directory directly below the store, unless it exists.
func (s store) makeDir(rel string) error {
	if _, err := s.fs.Stat(s.path(rel)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.fs.MkdirAll(s.path(rel)); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// create creates the file rel with the permissions that the Replicated file name must have.
func (s store) create(rel, name string) (segment.File, error) {
	if isPrivate(name) {
		return segment.Private(s.fs).Create(s.path(rel))
	}
	return s.fs.Create(s.path(rel))
}

// A fileCache keeps the most recently used file open, because consecutive operations mostly address one file.
type fileCache struct {
	store store
	rel   string
	file  segment.File
}

// open returns a handle that is valid until the next call of any method.
func (c *fileCache) open(rel string) (segment.File, error) {
	if c.file != nil && c.rel == rel {
		return c.file, nil
	}
	if err := c.close(); err != nil {
		return nil, err
	}
	file, err := c.store.fs.Open(c.store.path(rel))
	if err == nil {
		c.rel, c.file = rel, file
	}
	return file, err
}

// create is store.create, with a handle like that of open.
func (c *fileCache) create(rel, name string) (segment.File, error) {
	if err := c.close(); err != nil {
		return nil, err
	}
	file, err := c.store.create(rel, name)
	if err == nil {
		c.rel, c.file = rel, file
	}
	return file, err
}

// apply performs a write, truncate or sync on the file rel.
func (c *fileCache) apply(rel string, o op) error {
	file, err := c.open(rel)
	switch {
	case err != nil:
	case o.kind == opWrite:
		_, err = file.WriteAt(o.data, o.offset)
	case o.kind == opTruncate:
		err = file.Truncate(o.offset)
	default:
		err = file.Sync()
	}
	return err
}

func (c *fileCache) close() error {
	file := c.file
	if file == nil {
		return nil
	}
	c.file = nil
	return file.Close()
}
