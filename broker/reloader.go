package broker

import (
	"context"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/rocketmq/settings"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// minReloadPause and reloadPauseFactor keep a busy master's changes from using more than a fifth of a core.
	minReloadPause    = 10 * time.Millisecond
	reloadPauseFactor = 4
	reloadRetry       = time.Second
)

// A tableCopy is one of a Standby's tables.
type tableCopy struct {
	file    string // in the config directory; backups and journals have it as a prefix
	load    func(path string) error
	stale   atomic.Bool
	failing bool
}

// A reloader reloads tables whose files have changed. A table that fails to load keeps its content.
type reloader struct {
	tables []*tableCopy // in the order of loading
	path   func(file string) string
	log    *slog.Logger
	wake   wake.Signal
}

// newReloader loads the tables for the first time.
func newReloader(o *Options, tables []*tableCopy) *reloader {
	r := &reloader{tables: tables, path: o.tablePath, log: o.Logger, wake: wake.NewSignal()}
	for _, t := range tables {
		t.stale.Store(true)
	}
	r.reload()
	return r
}

func (r *reloader) changed(name string) {
	file, ok := strings.CutPrefix(name, "config/")
	for _, t := range r.tables {
		if ok && strings.HasPrefix(file, t.file) {
			t.stale.Store(true)
			r.wake.Notify()
		}
	}
}

func (r *reloader) run(ctx context.Context) {
	for {
		var retry <-chan time.Time
		if slices.ContainsFunc(r.tables, func(t *tableCopy) bool { return t.failing }) {
			retry = time.After(reloadRetry)
		}
		select {
		case <-r.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		r.reload()
		wake.Sleep(ctx, max(minReloadPause, reloadPauseFactor*time.Since(began)))
	}
}

func (r *reloader) reload() {
	for _, t := range r.tables {
		if !t.stale.Swap(false) && !t.failing {
			continue
		}
		err := t.load(r.path(t.file))
		if err != nil && !t.failing {
			r.log.Warn("cannot load a replicated table; keeping its previous content and retrying", "file", t.file, "err", err)
		}
		t.failing = err != nil
	}
}

// A settingsCopy applies the settings that operators have changed on the master to a Standby.
type settingsCopy struct {
	configured Options
	retention  spool.Retention // as configured
	core       *core
	current    atomic.Pointer[settings.Table]
}

// load reads the file at path, or no file if path is empty.
func (s *settingsCopy) load(path string) error {
	o, c := s.configured, s.core
	t, err := settings.Open(readOnlyFS{o.FS}, path, slog.New(slog.DiscardHandler), o.Now)
	if err != nil {
		return err
	}
	kept := c.applySettings(t, &o, s.retention)
	if err := c.spool.SetRetention(kept); err != nil { // the master deletes only what its slaves would
		return err
	}
	c.groups.SetAutoCreate(o.autoCreateGroups)
	c.registrar.SetPermission(c.live.Permission.Load())
	t.Serve(
		fixed(autoCreateTopics, o.AutoCreateTopics), fixed(autoCreateGroups, o.autoCreateGroups), fixed(defaultQueues, int64(o.DefaultQueues)),
		fixed(maxPullMessages, c.live.MaxPullMessages.Load()), fixed(notifyConsumers, c.live.NotifyConsumers.Load()),
		fixed(permission, int64(c.live.Permission.Load())), fixed(resetHere, c.live.ResetOnBroker.Load()),
		fixed(reservedHours, int64(kept.MaxAge/time.Hour)), fixed(maxDiskUsed, int64(kept.MaxUsed)),
		fixed(transactionTimeout, o.Transactions.Timeout.Milliseconds()),
		fixed(transactionInterval, o.Transactions.CheckInterval.Milliseconds()), fixed(transactionChecks, int64(o.Transactions.MaxChecks)),
	)
	s.current.Store(t)
	return nil
}

// fixed returns a setting that has a value and cannot be changed.
func fixed[T comparable](kind settings.Kind[T], value T) settings.Setting {
	return kind.Live(func() T { return value }, func(T) error { return statefile.ErrReadOnly })
}

// Values implements settingValues.
func (s *settingsCopy) Values() map[string]string { return s.current.Load().Values() }

// Version implements settingValues.
func (s *settingsCopy) Version() protocol.DataVersion { return s.current.Load().Version() }

// readOnlyFS is for code that would repair or rewrite the files that it loads. It rejects every change.
type readOnlyFS struct{ segment.FS }

func denied(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: statefile.ErrReadOnly}
}

func (readOnlyFS) Create(name string) (segment.File, error) { return nil, denied("create", name) }
func (readOnlyFS) Rename(name, _ string) error              { return denied("rename", name) }
func (readOnlyFS) Remove(name string) error                 { return denied("remove", name) }
func (readOnlyFS) RemoveAll(name string) error              { return denied("remove", name) }

func (f readOnlyFS) Open(name string) (segment.File, error) {
	file, err := f.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return readOnlyFile{file, name}, nil
}

type readOnlyFile struct {
	segment.File
	name string
}

func (f readOnlyFile) WriteAt([]byte, int64) (int, error) { return 0, denied("write", f.name) }
func (f readOnlyFile) Truncate(int64) error               { return denied("truncate", f.name) }
func (f readOnlyFile) FillZeros(int64, int64) error       { return denied("write", f.name) }
func (f readOnlyFile) PunchHole(int64, int64) error       { return denied("write", f.name) }
