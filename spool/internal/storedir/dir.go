// Package storedir manages the root directory of a store: its lock, format version, run marker,
// quarantine, loss log and ballast. All other parts of the spool reach the disk through a Dir.
package storedir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/segment"
)

// LockFile is the name of the store's lock file.
const LockFile = "lock"

// A Dir is a locked store directory. Its methods may be called concurrently.
type Dir struct {
	FS     segment.FS
	Root   string
	Now    func() time.Time // wall clock
	Clock  *clock.Clock
	Logger *slog.Logger
	State  *state.Store
	// SpaceCheck asks retention for a pass. Parts notify it when space is short or may have become free.
	SpaceCheck wake.Signal
	// Activity paces the housekeeping of the store and of the parts that are built on it.
	Activity wake.Activity
	// HasBallast is set while the ballast is known to exist.
	HasBallast atomic.Bool
	// RanFull is set when a write fails for lack of space, and cleared by retention.
	RanFull atomic.Bool
	// HasPeers says that damage can be repaired from other replicas. It is set before LoadLosses.
	HasPeers bool
	// RepairDue is notified when there may be a new Repair.
	RepairDue wake.Signal

	counted     *countedFS
	lock        segment.Lock
	losses      lossLog
	quarantined atomic.Int64
}

// Open creates root if necessary, locks it and checks its format version.
func Open(fsys segment.FS, root string, c *clock.Clock, logger *slog.Logger) (*Dir, error) {
	counted := &countedFS{FS: fsys}
	d := &Dir{FS: counted, Root: root, Now: c.Now, Clock: c, Logger: logger, SpaceCheck: wake.NewSignal(), RepairDue: wake.NewSignal(), counted: counted}
	if err := d.FS.MkdirAll(root); err != nil {
		return nil, err
	}
	var err error
	if d.lock, err = d.FS.Lock(d.Path(LockFile)); err != nil {
		if pid, readErr := d.FS.ReadFile(d.Path(markerFile)); readErr == nil && errors.Is(err, segment.ErrLocked) {
			return nil, fmt.Errorf("in use by process %s: %w", strings.TrimSpace(string(pid)), err)
		}
		return nil, err
	}
	if err := d.checkFormat(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := d.restoreHoles(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := d.openState(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Dir) openState() error {
	owner, err := d.lock.Text()
	if err == nil {
		d.State, err = state.OpenStore(d.FS, d.Root, strings.HasPrefix(owner, foreignLockText), d.Logger)
	}
	return err
}

// StateFS returns the file system for the state files of the spool.
func (d *Dir) StateFS() segment.FS { return d.State.On(d.FS) }

// Close releases the lock.
func (d *Dir) Close() error {
	if d.State != nil {
		d.State.Close()
	}
	return d.lock.Close()
}

// checkFormat rejects a store of a later version, and records the version of a store that has none.
func (d *Dir) checkFormat() error {
	found, err := segment.CheckFormat(d.FS, d.Root)
	if errors.Is(err, segment.ErrStateLost) {
		d.Logger.Error("cannot read the store's format version; assuming the current one", "err", err)
		err = d.Quarantine(segment.FormatFile, segment.FormatFile+".bak")
	}
	if err == nil && (!found || d.formatOutdated()) {
		d.UpdateFormat()
	}
	return err
}

func (d *Dir) features() ([]string, error) {
	entries, err := d.List(held.Dir)
	return held.Features(slices.Concat(held.List(entries))...), err
}

// formatOutdated reports whether the format file names a feature whose files are gone, as it may after a power cut.
func (d *Dir) formatOutdated() bool {
	var saved struct{ Needs []string }
	text, readErr := d.FS.ReadFile(d.Path(segment.FormatFile))
	features, err := d.features()
	return errors.Join(readErr, err, segment.DecodeState(text, &saved)) == nil && !slices.Equal(saved.Needs, features)
}

// UpdateFormat makes the format file name the features that the files in held/ need, and no others. A failure is
// only logged: no file means version 1, and an outdated one only keeps earlier versions away.
func (d *Dir) UpdateFormat() {
	features, err := d.features()
	if err == nil {
		err = segment.WriteFormat(d.FS, d.Root, features...)
	}
	if err != nil {
		d.Logger.Warn("cannot save the store's format version", "err", err)
	}
}

// Path returns the path of name, which is relative to the root like every name that a Dir takes.
func (d *Dir) Path(name string) string { return filepath.Join(d.Root, name) }

// Exists reports whether there is a file or directory with that name.
func (d *Dir) Exists(name string) (bool, error) {
	_, err := d.FS.Stat(d.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// List returns the entries of a directory. A missing directory has none.
func (d *Dir) List(name string) ([]fs.DirEntry, error) {
	entries, err := d.FS.ReadDir(d.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// Space returns the free and total bytes of the disk.
func (d *Dir) Space() (free, total int64, err error) { return d.FS.Space(d.Root) }

// Written returns the bytes written to all files since Open.
func (d *Dir) Written() int64 { return d.counted.written.Load() }
