// Package lossyfs mounts a file system that loses what was not synced. Unlike
// faultfs it serves whole programs: these see a disk with a volatile cache, whose
// power can be cut and whose calls can be made to fail. What a cut leaves is
// package powercut's to say.
//
// The kernel caches what it reads and writes through what is written, so files
// can be mapped.
package lossyfs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/spool/segment/powercut"
)

// unlimited is a budget that nothing uses up.
const unlimited = -1

// FS is one mounted generation of a disk.
type FS struct {
	backing, mountpoint string
	server              *fuse.Server

	mu        sync.Mutex
	disk      *powercut.Disk
	nextID    uint64
	ids       map[*powercut.File]uint64
	hook      func(faultfs.Op) *faultfs.Fault
	ops       int
	budget    int64 // bytes of new blocks that may still be written
	space     space
	cut       bool
	callsLeft int // until the cut that Arm asked for
	dead      chan struct{}

	beforeRead atomic.Pointer[func(faultfs.Op)]
}

// Mount shows the files of the directory backing, which are durable, at
// mountpoint.
func Mount(backing, mountpoint string) (*FS, error) {
	disk, err := powercut.Load(backing)
	if err != nil {
		return nil, err
	}
	f := &FS{
		backing: backing, mountpoint: mountpoint, disk: disk,
		ids: make(map[*powercut.File]uint64), budget: unlimited, dead: make(chan struct{}),
	}
	// Names and lengths change only through the kernel, which can keep them.
	keep := time.Hour
	// The FUSE library opens /dev/fuse and a file on the mount without O_CLOEXEC. A child process
	// started meanwhile would inherit them, and keep the mount busy for as long as it runs.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f.server, err = fs.Mount(mountpoint, &node{fs: f}, &fs.Options{
		EntryTimeout: &keep, AttrTimeout: &keep,
		MountOptions: fuse.MountOptions{
			FsName: backing, Name: "lossy", DirectMountStrict: true, DisableXAttrs: true, MaxWrite: 1 << 20,
			ExplicitDataCacheControl: true, // see openFlags
		},
	})
	if err != nil {
		return nil, fmt.Errorf("lossyfs: mount %s: %w", mountpoint, err)
	}
	hideDevicesFromChildren()
	return f, nil
}

// hideDevicesFromChildren sets close-on-exec on each open /dev/fuse. A child that held one would keep the mount
// alive after this process has died, and then wait for it forever, even if it is killed.
func hideDevicesFromChildren() {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		target, _ := os.Readlink(link)
		if fd, err := strconv.Atoi(filepath.Base(link)); err == nil && target == "/dev/fuse" {
			syscall.CloseOnExec(fd)
		}
	}
}

// SetHook makes hook see every call that reads, changes or syncs, with the path
// below the mount point's backing directory, and decide its failure. A Fault's
// Err must be a syscall.Errno. nil removes it.
func (f *FS) SetHook(hook func(faultfs.Op) *faultfs.Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hook = hook
}

// SetReadTime makes each read take that long, as on a slow disk. What the kernel has
// cached it does not read.
func (f *FS) SetReadTime(d time.Duration) { f.BeforeRead(func(faultfs.Op) { time.Sleep(d) }) }

// BeforeRead makes each read call wait first, replacing the effect of SetReadTime. Unlike a
// hook, wait runs without a lock, so it may block while other calls proceed.
func (f *FS) BeforeRead(wait func(faultfs.Op)) { f.beforeRead.Store(&wait) }

// SetBudget lets that many bytes of new blocks be written before writes fail
// with ENOSPC. As with a quota, the free space that programs are told of says
// nothing of it.
func (f *FS) SetBudget(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.budget = n
}

// Unlimit takes the budget away.
func (f *FS) Unlimit() { f.SetBudget(unlimited) }

// Cut takes the power away: every call from now on fails with EIO.
func (f *FS) Cut() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cutLocked()
}

func (f *FS) cutLocked() {
	if !f.cut {
		f.cut = true
		close(f.dead)
	}
}

// Arm makes the power go after n further calls that write, sync or change names.
// The channel is closed when it is gone.
func (f *FS) Arm(n int) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.callsLeft = n + 1
	return f.dead
}

// Dead is closed when the power is gone.
func (f *FS) Dead() <-chan struct{} { return f.dead }

// Unsynced is how many sectors of the files in directories of that name a cut
// could take back.
func (f *FS) Unsynced(dir string) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.disk.Under(f.backing) {
		if file := f.disk.File(name); file != nil && filepath.Base(filepath.Dir(name)) == dir {
			n += file.Unsynced()
		}
	}
	return n
}

// closing bounds how long the kernel takes to close the files of a process.
const closing = 10 * time.Second

// Unmount detaches the file system. No process may have files of it open; the
// kernel may still be closing those of one that was killed, and tells nobody when
// it is done.
func (f *FS) Unmount() error {
	err := f.server.Unmount()
	for end := time.Now().Add(closing); err != nil && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
		err = f.server.Unmount()
	}
	if err != nil {
		return fmt.Errorf("lossyfs: unmount %s: %w", f.mountpoint, err)
	}
	f.server.Wait()
	return nil
}

// Materialise writes what the disk holds after a cut to dst, which must not
// exist. It is called after Unmount.
func (f *FS) Materialise(rng *rand.Rand, dst string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.disk.Cut(rng, dst)
}

// before counts a call, and tells how it fails. Called with mu held.
func (f *FS) before(op faultfs.Op) *faultfs.Fault {
	if f.callsLeft > 0 && op.Kind != faultfs.Read {
		if f.callsLeft--; f.callsLeft == 0 {
			f.cutLocked()
		}
	}
	if f.cut {
		return &faultfs.Fault{Err: syscall.EIO}
	}
	op.N = f.ops
	f.ops++
	if f.hook == nil {
		return nil
	}
	return f.hook(op)
}

// id is a file's inode number. Called with mu held.
func (f *FS) id(file *powercut.File) uint64 {
	id := f.ids[file]
	if id == 0 {
		f.nextID++
		id = f.nextID + fuse.FUSE_ROOT_ID
		f.ids[file] = id
	}
	return id
}
