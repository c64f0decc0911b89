package settings

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// blackList are the settings that Apache's servers refuse to change by request, whoever
// asks: they say where files are written, or what is on the list.
var blackList = []string{"brokerConfigPath", "configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome"}

// A Table holds what operators have changed. All methods are safe for concurrent use.
type Table struct {
	log *slog.Logger
	now func() time.Time

	mu         sync.Mutex
	file       *statefiles.File // nil: nothing is kept
	state      state
	stale      bool // the file says more than counts
	configured map[string]string
	live       map[string]Setting

	// reading is held with mu to change live and version, which are read under either. Readers do not
	// take mu, because a save may wait for a slave.
	reading sync.Mutex
	version protocol.DataVersion
}

// state is the text of the file.
type state struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	Settings    map[string]change    `json:"settings"`
}

// A change is what a setting was changed to, and what the configuration said then.
type change struct {
	Value      string `json:"value"`
	Configured string `json:"configured"`
}

// Open reads what was changed before, from the file at path; an empty path keeps nothing.
// A file that is lost is no reason not to start: the configuration counts then.
func Open(fsys segment.FS, path string, log *slog.Logger, now func() time.Time) (*Table, error) {
	t := &Table{log: log, now: now, configured: map[string]string{}, live: map[string]Setting{}}
	t.state.Settings = map[string]change{}
	if path == "" {
		return t, nil
	}
	t.file = statefiles.NewFile(fsys, path, log)
	t.file.Now = now
	loaded, err := statefiles.LoadJSON(t.file, func(s *state) error {
		if s.Settings == nil {
			return errors.New("has no settings")
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("settings: %w", err)
	}
	if loaded != nil {
		t.state, t.version = *loaded, loaded.DataVersion
	}
	return t, nil
}

// begin returns what name was changed to, unless the configuration has changed since.
func (t *Table) begin(name, configured string) (text string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.configured[name] = configured
	c, ok := t.state.Settings[name]
	if !ok {
		return "", false
	}
	if c.Configured != configured {
		t.log.Info("the configuration has changed a setting, which replaces the operator's value", "setting", name, "changed to", c.Value, "configured", configured)
		delete(t.state.Settings, name)
		t.stale = true
		return "", false
	}
	t.log.Info("using a setting that an operator has changed", "setting", name, "value", c.Value, "configured", configured)
	return c.Value, true
}

func (t *Table) forget(name string, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.log.Warn("cannot apply a saved setting; ignoring it", "err", why)
	delete(t.state.Settings, name)
	t.stale = true
}

// Serve says which settings can change from now on.
func (t *Table) Serve(list ...Setting) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reading.Lock()
	for _, s := range list {
		t.live[s.name] = s
	}
	t.reading.Unlock()
	if !t.stale {
		return
	}
	// A change that the configuration has overruled must not come back with the old value.
	if err := t.saveLocked(t.state); err != nil {
		t.log.Error("cannot save the changed settings", "err", err)
	}
}

// Update changes settings, all or none, and returns when that is durable. What cannot be
// changed by request, or not to such a value, gives a *protocol.Error that names it.
//
// The file is written first: a power cut leaves all changes or none. by is who asked, for
// the log.
func (t *Table) Update(changes map[string]string, by netip.AddrPort) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.publishVersionLocked()
	names := slices.Sorted(maps.Keys(changes))
	if err := t.checkLocked(names, changes); err != nil || len(names) == 0 {
		return err
	}
	before := t.state
	next := state{DataVersion: before.DataVersion.Next(t.now().UnixMilli()), Settings: maps.Clone(before.Settings)}
	for _, name := range names {
		configured, known := t.configured[name]
		if next.Settings[name] = (change{changes[name], configured}); known && changes[name] == configured {
			delete(next.Settings, name)
		}
	}
	if err := t.saveLocked(next); err != nil {
		return err
	}
	if err := t.setLocked(names, changes); err != nil {
		t.state = before // whatever the file says
		return errors.Join(err, t.saveLocked(before))
	}
	t.log.Info("settings changed", "settings", changes, "by", by)
	return nil
}

func (t *Table) publishVersionLocked() {
	t.reading.Lock()
	defer t.reading.Unlock()
	t.version = t.state.DataVersion
}

func (t *Table) checkLocked(names []string, changes map[string]string) error {
	for _, name := range names {
		if slices.Contains(blackList, name) {
			return protocol.Errorf(protocol.NoPermission, "Can not update config in black list.")
		}
	}
	for _, name := range names {
		s, ok := t.live[name]
		if !ok {
			return protocol.Errorf(protocol.NoPermission, "%.64q cannot be changed by request; nothing is changed. These can: %s",
				name, strings.Join(slices.Sorted(maps.Keys(t.live)), ", "))
		}
		if err := s.check(changes[name]); err != nil {
			return protocol.Errorf(protocol.InvalidParameter, "%v; nothing is changed", err)
		}
	}
	return nil
}

// setLocked makes the changes, or takes back those that it has made.
func (t *Table) setLocked(names []string, changes map[string]string) error {
	var before []string
	for _, name := range names {
		s := t.live[name]
		was := s.value()
		err := s.set(changes[name])
		if err == nil {
			before = append(before, was)
			continue
		}
		errs := []error{fmt.Errorf("%s=%s: %w", name, changes[name], err)}
		for i, was := range before {
			errs = append(errs, t.live[names[i]].set(was))
		}
		return errors.Join(errs...)
	}
	return nil
}

// saveLocked makes a state durable, and then the table's.
func (t *Table) saveLocked(next state) error {
	if t.file != nil {
		if err := t.file.Save(statefiles.JSON(next)); err != nil {
			return fmt.Errorf("settings: %w", err)
		}
	}
	t.state, t.stale = next, false
	return nil
}

// Values returns every setting that can change, as it is now.
func (t *Table) Values() map[string]string {
	t.reading.Lock()
	defer t.reading.Unlock()
	values := make(map[string]string, len(t.live))
	for name, s := range t.live {
		values[name] = s.value()
	}
	return values
}

// Version moves with every change.
func (t *Table) Version() protocol.DataVersion {
	t.reading.Lock()
	defer t.reading.Unlock()
	return t.version
}
