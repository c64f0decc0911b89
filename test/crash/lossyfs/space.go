package lossyfs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// space accounts for the blocks of a disk, in bytes.
type space struct {
	size    int64 // 0: that of the backing file system
	used    int64 // by the files
	foreign int64 // taken by Fill
}

func (s space) free() int64 { return max(0, s.size-s.used-s.foreign) }

func (s space) has(n int64) bool { return s.size == 0 || s.free() >= n }

func (s space) report(out *fuse.StatfsOut) {
	if s.size == 0 {
		return
	}
	out.Bsize, out.Frsize = blockSize, blockSize
	out.Blocks = uint64(s.size / blockSize)
	out.Bfree = uint64(s.free() / blockSize)
	out.Bavail = out.Bfree
}

// SetSize gives the disk a size in bytes. Unlike a budget, it shows in the free space that programs are told of.
func (f *FS) SetSize(size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, used := f.usageLocked()
	f.space = space{size: size, used: used}
}

// Fill takes all free space of a disk that has a size, as another program's file would, until release is called.
func (f *FS) Fill() (release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	taken := f.space.free()
	f.space.foreign += taken
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.space.foreign -= taken
	}
}

// Usage returns the number of files and directories, and the bytes of their blocks.
func (f *FS) Usage() (files int, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.usageLocked()
}

func (f *FS) usageLocked() (files int, bytes int64) {
	names := f.disk.Under(f.backing)
	for _, name := range names {
		bytes += allocated(name)
	}
	return len(names), bytes
}

// allocated returns the bytes of a real file's blocks, or 0 if there is no such file.
func allocated(path string) int64 {
	var st syscall.Stat_t
	_ = syscall.Lstat(path, &st)
	return st.Blocks * sectorSize
}
