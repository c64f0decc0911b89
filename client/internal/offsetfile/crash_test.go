package offsetfile

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/powercut"
)

// A modelDisk reports each change to a power cut model. It calls before ahead of each step, and fails the
// step if that returns an error.
type modelDisk struct {
	model  *powercut.Disk
	before func(step string) error
}

func newModelDisk(t *testing.T) (*modelDisk, string) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	model, err := powercut.Load(root)
	must(t, err)
	return &modelDisk{model, func(string) error { return nil }}, root
}

func (d *modelDisk) mkdir(dir string) error {
	if err := d.before("mkdir"); err != nil {
		return err
	}
	d.model.Made(dir)
	return systemDisk{}.mkdir(dir)
}

func (d *modelDisk) create(name string) (*os.File, error) {
	if err := d.before("create"); err != nil {
		return nil, err
	}
	d.model.Created(name)
	return systemDisk{}.create(name)
}

func (d *modelDisk) write(f *os.File, data []byte) error {
	if err := d.before("write"); err != nil {
		return errors.Join(err, systemDisk{}.write(f, data[:len(data)/2]))
	}
	return errors.Join(d.model.File(f.Name()).Write(strings.NewReader(""), data, 0), systemDisk{}.write(f, data))
}

func (d *modelDisk) sync(f *os.File) error {
	if err := d.before("sync"); err != nil {
		return err
	}
	d.model.File(f.Name()).Sync()
	return nil
}

func (d *modelDisk) rename(from, to string) error {
	if err := d.before("rename"); err != nil {
		return err
	}
	return d.model.Rename(from, to, func() error { return systemDisk{}.rename(from, to) })
}

func (d *modelDisk) syncDir(dir string) error {
	if err := d.before("syncDir"); err != nil {
		return err
	}
	d.model.SyncDir(dir)
	return nil
}

func TestAPowerCutLeavesTheOldOffsetsOrTheNew(t *testing.T) {
	fixture.Slow(t)
	d, root := newModelDisk(t)
	name, rng := filepath.Join("a", "b", "offsets.json"), rand.New(rand.NewPCG(1, 2))
	before, after := offsets{}, offsets{}
	d.before = func(step string) error {
		for range 8 {
			dir := filepath.Join(t.TempDir(), "cut")
			must(t, d.model.Cut(rng, dir))
			f, err := Open(filepath.Join(dir, name), "g")
			if err != nil {
				t.Fatalf("cut before %s: %v", step, err)
			}
			if !maps.Equal(f.saved, before) && !maps.Equal(f.saved, after) {
				t.Fatalf("cut before %s: got %v, want %v or %v", step, f.saved, before, after)
			}
			must(t, f.Close())
		}
		return nil
	}
	f := mustOpen(t, d, filepath.Join(root, name))
	for i := range int32(3) {
		q := queue(i % 2)
		q.Topic = strings.Repeat("t", 600) // the file spans sectors
		after[q] = at(int64(i + 10))
		must(t, f.Save(q, after[q]))
		before = maps.Clone(after)
		must(t, d.before("the next Save"))
	}
}

func TestAFailedSaveKeepsTheOldOffsets(t *testing.T) {
	for _, failing := range []string{"create", "write", "sync", "rename", "syncDir"} {
		t.Run(failing, func(t *testing.T) {
			d, root := newModelDisk(t)
			path, failure := filepath.Join(root, "offsets.json"), errors.New("disk full")
			f := mustOpen(t, d, path)
			must(t, f.Save(queue(0), at(1)))
			d.before = func(step string) error {
				if step == failing {
					return failure
				}
				return nil
			}
			if err := f.Save(queue(0), at(2)); !errors.Is(err, failure) {
				t.Fatalf("Save: %v", err)
			}
			if got, _ := f.Get(queue(0)); got != at(1) {
				t.Errorf("Get returns %v", got)
			}
			if got := stored(t, path)[queue(0)]; got != at(1) && failing != "syncDir" {
				t.Errorf("the file has %v", got)
			}
			f.disk = systemDisk{}
			must(t, f.Save(queue(1), at(5)))
			if got := stored(t, path); !maps.Equal(got, offsets{queue(0): at(1), queue(1): at(5)}) {
				t.Errorf("after the disk recovered, the file has %v", got)
			}
		})
	}
}
