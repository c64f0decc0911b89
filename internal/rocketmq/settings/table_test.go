package settings_test

import (
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/settings"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

var (
	on    = settings.Switch("on")
	count = settings.Number("count", 1, 100)

	operator = netip.MustParseAddrPort("10.0.0.1:1")
)

// role is something with settings.
type role struct {
	*settings.Table
	on     bool
	count  int64
	broken bool // count cannot be set
}

func open(t *testing.T, path string, configuredOn bool, configuredCount int64) *role {
	t.Helper()
	table, err := settings.Open(segment.OS(), path, slog.New(slog.DiscardHandler), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	r := &role{Table: table, on: on.At(table, configuredOn), count: count.At(table, configuredCount)}
	table.Serve(
		on.Live(func() bool { return r.on }, func(v bool) error { r.on = v; return nil }),
		count.Live(func() int64 { return r.count }, func(v int64) error {
			if r.broken {
				return errors.New("broken")
			}
			r.count = v
			return nil
		}),
	)
	return r
}

func (r *role) check(t *testing.T, on bool, count int64) {
	t.Helper()
	if r.on != on || r.count != count {
		t.Errorf("on is %v and count %d, want %v and %d", r.on, r.count, on, count)
	}
}

func TestChangesOutliveTheProcess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "settings.json")
	r := open(t, path, true, 8)
	r.check(t, true, 8)
	if err := r.Update(map[string]string{"on": "false", "count": "9"}, operator); err != nil {
		t.Fatal(err)
	}
	r.check(t, false, 9)
	if v := r.Values(); !maps.Equal(v, map[string]string{"on": "false", "count": "9"}) || r.Version().Counter != 1 {
		t.Errorf("values %v, version %v", v, r.Version())
	}
	r = open(t, path, true, 8)
	r.check(t, false, 9)
	if r.Version().Counter != 1 {
		t.Errorf("version %v", r.Version())
	}
	if err := r.Update(map[string]string{"on": "true"}, operator); err != nil { // as configured: nothing to keep
		t.Fatal(err)
	}
	open(t, path, false, 8).check(t, false, 9)
}

// A setting whose configuration was changed since follows it, also when the
// configuration then goes back.
func TestNewerConfigurationCounts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "settings.json")
	if err := open(t, path, true, 8).Update(map[string]string{"on": "false", "count": "9"}, operator); err != nil {
		t.Fatal(err)
	}
	open(t, path, true, 20).check(t, false, 20)
	open(t, path, true, 8).check(t, false, 8)
}

func TestAllChangesOrNone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "settings.json")
	r := open(t, path, true, 8)
	for name, c := range map[string]struct {
		changes map[string]string
		code    protocol.ResponseCode
		says    string
	}{
		"unknown":         {map[string]string{"on": "false", "storePathRootDir": "/"}, protocol.NoPermission, "storePathRootDir"},
		"in another case": {map[string]string{"on": "false", "Count": "9"}, protocol.NoPermission, "count, on"},
		"with a blank":    {map[string]string{"on": "false", "count ": "9"}, protocol.NoPermission, "count "},
		"on the list":     {map[string]string{"on": "false", "configBlackList": ""}, protocol.NoPermission, "Can not update config in black list."},
		"too large":       {map[string]string{"on": "false", "count": "101"}, protocol.InvalidParameter, "from 1 to 100"},
		"no number":       {map[string]string{"on": "false", "count": "ten"}, protocol.InvalidParameter, "ten"},
		"no switch":       {map[string]string{"on": "yes", "count": "9"}, protocol.InvalidParameter, "true or false"},
	} {
		err := r.Update(c.changes, operator)
		if e := protocol.AsError(err); e == nil || e.Code != c.code || !strings.Contains(e.Remark, c.says) {
			t.Errorf("%s: error %v", name, err)
		}
		r.check(t, true, 8)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("refused changes made a file: %v", err)
	}
	r.broken = true
	if err := r.Update(map[string]string{"on": "false", "count": "9"}, operator); err == nil {
		t.Error("no error")
	}
	r = open(t, path, true, 8)
	r.check(t, true, 8)
	if err := r.Update(nil, operator); err != nil || r.Version().Counter != 0 {
		t.Errorf("no changes: %v, version %v", err, r.Version())
	}
}

func TestLostFileIsSetAside(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "settings.json")
	if err := os.WriteFile(path, []byte("{"), 0o644); err != nil {
		t.Fatal(err)
	}
	r := open(t, path, true, 8)
	r.check(t, true, 8)
	if err := r.Update(map[string]string{"count": "9"}, operator); err != nil {
		t.Fatal(err)
	}
	open(t, path, true, 8).check(t, true, 9)
	if lost, _ := filepath.Glob(path + ".damaged-*"); len(lost) != 1 {
		t.Errorf("set aside: %q", lost)
	}
}

// A value that a file says and the setting does not take gives way to the configuration.
func TestKeptValueIsChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "settings.json")
	text := `{"dataVersion":{},"settings":{"count":{"value":"1000","configured":"8"},"other":{"value":"x","configured":"y"}}}`
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	open(t, path, true, 8).check(t, true, 8)
	if kept, _ := os.ReadFile(path); strings.Contains(string(kept), "1000") || !strings.Contains(string(kept), "other") {
		t.Errorf("the file is %s", kept)
	}
}
