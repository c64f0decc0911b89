// Package memfs is an in-memory segment.FS for simulations. It makes no system call and never blocks, so
// it is fast under testing/synctest. Package powercut decides what a power cut leaves.
//
// A Disk outlives the processes that use it. Each process has its own Mount, which can be killed.
package memfs

import (
	"maps"
	"math/rand/v2"
	"path/filepath"
	"sync"

	"github.com/sluicemq/sluice/spool/segment/powercut"
)

const root = "/"

// A Disk is a tree of files with absolute names. Its methods may be called concurrently.
type Disk struct {
	mu     sync.Mutex
	model  *powercut.Disk
	inodes map[*powercut.File]*inode
	mount  *Mount // the only one that works; nil if there is none
	// lockTexts are durable at once. Lock files are not listed in directories.
	lockTexts map[string]string
}

// New returns an empty disk.
func New() *Disk {
	return &Disk{model: powercut.Virtual(root), inodes: map[*powercut.File]*inode{}, lockTexts: map[string]string{}}
}

// Mount returns a new process's access to the disk, and kills the previous one. hook is called before each
// change, with no lock of the disk held. If it returns an error, the change fails with it.
func (d *Disk) Mount(hook func(Op) error) *Mount {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unmount()
	d.mount = &Mount{disk: d, hook: hook, locked: map[string]bool{}}
	return d.mount
}

// Kill fails all further calls of the current Mount. What it has written stays, synced or not.
func (d *Disk) Kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unmount()
}

func (d *Disk) unmount() {
	d.mount = nil
	for _, n := range d.inodes {
		n.mappings = nil
	}
}

// CutPower is Kill, and also loses a random part of what was not synced.
func (d *Disk) CutPower(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unmount()
	survivors, old := d.model.Survivors(rng), d.inodes
	d.model, d.inodes = powercut.Virtual(root), map[*powercut.File]*inode{}
	for _, s := range survivors {
		if s.File == nil {
			d.model.Made(s.Name)
			continue
		}
		d.model.Made(filepath.Dir(s.Name))
		n, visible := d.create(s.Name), old[s.File].data
		_ = n.truncate(s.Size()) // memory does not fail
		_, _ = n.WriteAt(visible[:min(int64(len(visible)), s.Size())], 0)
		_ = s.Patch(n)
		n.model.Sync()
	}
	for _, s := range survivors {
		d.model.SyncDir(filepath.Dir(s.Name))
	}
}

// Clone returns a new disk with the files that a process would see now, all of them durable.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	clone := New()
	maps.Copy(clone.lockTexts, d.lockTexts)
	names := d.model.Under(root)
	for _, name := range names {
		original := d.inodes[d.model.File(name)]
		if original == nil {
			clone.model.Made(name)
			continue
		}
		clone.model.Made(filepath.Dir(name))
		n := clone.create(name)
		_ = n.truncate(original.size) // memory does not fail
		_, _ = n.WriteAt(original.content(), 0)
		n.model.Sync()
	}
	for _, name := range names {
		clone.model.SyncDir(filepath.Dir(name))
	}
	return clone
}

func (d *Disk) create(name string) *inode {
	n := &inode{model: d.model.Created(name)}
	d.inodes[n.model] = n
	return n
}

// ReadFile returns a file's content as a process would see it, or nil if there is no such file.
func (d *Disk) ReadFile(name string) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := d.inodes[d.model.File(name)]; n != nil {
		return n.content()
	}
	return nil
}

// ReadDurable returns size bytes of a file at off, as they are if nothing unsynced survives. Missing bytes are zero.
func (d *Disk) ReadDurable(name string, off int64, size int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := make([]byte, size)
	if n := d.inodes[d.model.DurableFile(name)]; n != nil {
		_, _ = n.ReadAt(p, off) // the rest stays zero
		n.model.Revert(p, off)
	}
	return p
}
