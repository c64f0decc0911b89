package segment

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestLostDirectoryIsLeftAlone(t *testing.T) {
	fsys, dir := Private(OS()), filepath.Join(t.TempDir(), "store")
	file := filepath.Join(dir, "file")
	create := func() error {
		return errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(file, nil, 0o600), os.WriteFile(filepath.Join(dir, "lock"), nil, 0o600))
	}
	if err := create(); err != nil {
		t.Fatal(err)
	}
	lock, err := fsys.Lock(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	for _, lose := range []func() error{func() error { return os.RemoveAll(dir) }, create} {
		if err := lose(); err != nil {
			t.Fatal(err)
		}
		_, createErr := fsys.Create(file + "2")
		_, openErr := fsys.Open(file)
		_, lockErr := fsys.Lock(file)
		for i, err := range []error{createErr, openErr, lockErr, fsys.MkdirAll(dir), fsys.Rename(file, file+"2"), fsys.Remove(file), fsys.RemoveAll(dir)} {
			if !errors.Is(err, ErrDirLost) {
				t.Errorf("call %d: %v", i, err)
			}
		}
	}
	if err := errors.Join(fsys.MkdirAll(dir+"2"), lock.Close(), fsys.Remove(file)); err != nil {
		t.Errorf("beside the directory, or after the lock's release: %v", err)
	}
}

// This is what keeps changing inode numbers from raising an alarm.
func TestLockRecognizesItsFileByContent(t *testing.T) {
	lock, err := OS().Lock(filepath.Join(t.TempDir(), "lock"))
	if err != nil {
		t.Fatal(err)
	}
	l, ok := lock.(*osLock)
	if err := lock.SetText("owner"); err != nil || !ok || !l.showsWrites(5) {
		t.Errorf("the probe is not found: %v", err)
	}
	if text, err := lock.Text(); errors.Join(err, lock.Close()) != nil || text != "owner" {
		t.Errorf("the lock's text is %q: %v", text, err)
	}
}

// A duplicate of the descriptor stands for that of a forked child.
func TestCloseReleasesALockThatAChildHasInherited(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	for range 2 {
		lock, err := OS().Lock(path)
		l, ok := lock.(*osLock)
		if !ok {
			t.Fatal(err)
		}
		inherited, err := syscall.Dup(int(l.Fd()))
		if err := errors.Join(err, l.Close()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Close(inherited) })
	}
}
