package memfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
)

func healthy(Op) error { return nil }

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func write(t *testing.T, f segment.File, text string, off int64) {
	t.Helper()
	_, err := f.WriteAt([]byte(text), off)
	wantError(t, err, nil)
}

// halfSynced returns the file /d/a, with a durable sector of d and then one in which u has replaced d.
func halfSynced(t *testing.T, m *Mount) segment.File {
	t.Helper()
	wantError(t, m.MkdirAll("/d"), nil)
	f, err := m.Create("/d/a")
	wantError(t, err, nil)
	write(t, f, strings.Repeat("d", 1024), 0)
	wantError(t, errors.Join(f.Sync(), m.SyncDir("/d")), nil)
	write(t, f, strings.Repeat("u", 512), 512)
	return f
}

func TestCloneKeepsTheFilesOfItsMoment(t *testing.T) {
	d := New()
	f := halfSynced(t, d.Mount(healthy))
	want, clone := string(d.ReadFile("/d/a")), d.Clone()
	write(t, f, "later", 0)
	clone.CutPower(rand.New(rand.NewPCG(1, 0)))
	if got := string(clone.ReadFile("/d/a")); got != want {
		t.Errorf("the clone has %q, want %q", got, want)
	}
}

func TestPowerCutMayLoseOnlyWhatWasNotSynced(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(60) {
		d := New()
		m := d.Mount(healthy)
		halfSynced(t, m)
		wantError(t, m.Rename("/d/a", "/d/b"), nil)
		d.CutPower(rand.New(rand.NewPCG(seed, 0)))
		entries, err := d.Mount(healthy).ReadDir("/d")
		if err != nil || len(entries) != 1 {
			t.Fatalf("%d names: %v", len(entries), err)
		}
		name := "/d/" + entries[0].Name()
		data := string(d.ReadFile(name))
		if len(data) != 1024 || data[511] != 'd' || data != string(d.ReadDurable(name, 0, 1024)) {
			t.Fatalf("%s has %q, of which %q is durable", name, data, d.ReadDurable(name, 0, 1024))
		}
		seen[name+data[1023:]] = true
	}
	if len(seen) != 4 {
		t.Errorf("outcomes %v, want each of two names with each of two contents", seen)
	}
}

func TestKillKeepsUnsyncedWrites(t *testing.T) {
	d := New()
	old := halfSynced(t, d.Mount(healthy))
	d.Kill()
	wantError(t, old.Sync(), ErrKilled)
	if got := string(d.ReadDurable("/d/a", 511, 2)); got != "dd" {
		t.Errorf("durable before the sync: %q", got)
	}
	f, err := d.Mount(healthy).Open("/d/a")
	wantError(t, err, nil)
	wantError(t, f.Sync(), nil)
	if got := string(d.ReadDurable("/d/a", 511, 2)); got != "du" {
		t.Errorf("durable after the sync: %q", got)
	}
}

func TestFailedSyncLosesItsWrites(t *testing.T) {
	var failure error
	d := New()
	f := halfSynced(t, d.Mount(func(Op) error { return failure }))
	failure = syscall.EIO
	wantError(t, f.Sync(), syscall.EIO)
	failure = nil
	wantError(t, f.Sync(), nil)
	if visible, durable := d.ReadFile("/d/a")[512], d.ReadDurable("/d/a", 512, 1)[0]; visible != 'u' || durable != 'd' {
		t.Errorf("visible %q, durable %q", visible, durable)
	}
}

func TestMappingShowsLaterWrites(t *testing.T) {
	m := New().Mount(healthy)
	f, err := m.Create("/a")
	wantError(t, err, nil)
	write(t, f, "\x00\x00\x00\x00", 0)
	mapping, err := f.Map(4)
	wantError(t, err, nil)
	write(t, f, "abc", 0)
	write(t, f, "\x00\x00\x00", 2)
	if size, _ := f.Size(); string(mapping) != "ab\x00\x00" || size != 5 {
		t.Errorf("mapping %q, size %d", mapping, size)
	}
}

func TestErrorsAreThoseOfAFileSystem(t *testing.T) {
	m := New().Mount(healthy)
	halfSynced(t, m)
	_, err := m.Create("/d/a")
	wantError(t, err, fs.ErrExist)
	_, err = m.Create("/missing/a")
	wantError(t, err, fs.ErrNotExist)
	wantError(t, m.Remove("/d"), syscall.ENOTEMPTY)
	wantError(t, m.RemoveAll("/d"), nil)
	_, err = m.Stat("/d")
	wantError(t, err, fs.ErrNotExist)
	_, err = m.Lock("/lock")
	wantError(t, err, nil)
	_, err = m.Lock("/lock")
	wantError(t, err, segment.ErrLocked)
}
