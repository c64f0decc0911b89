package lossyfs

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/spool/segment/powercut"
)

const (
	blockSize  = 4096
	sectorSize = 512 // unit of st_blocks
	// Closing a file asks nothing of us: a process that serves the file system
	// and is killed while it has files of it open would else wait for itself.
	// Opening one keeps what the kernel has cached: a page that was dropped while
	// a write to it is under way could come back without it.
	openFlags = fuse.FOPEN_NOFLUSH | fuse.FOPEN_KEEP_CACHE
)

// A node is a file or directory that the kernel knows. All handles of a file
// share one descriptor of the real one.
type node struct {
	fs.Inode
	fs   *FS
	data *powercut.File // nil for a directory
	real *os.File       // nil for a directory
}

func (n *node) path() string             { return filepath.Join(n.fs.backing, n.Path(nil)) }
func (n *node) child(name string) string { return filepath.Join(n.path(), name) }

// guard takes the lock and asks for the fault of a call. The caller unlocks.
func (n *node) guard(kind faultfs.Kind, name string) syscall.Errno {
	n.fs.mu.Lock()
	if ft := n.fs.before(faultfs.Op{Kind: kind, Name: name}); ft != nil {
		return fs.ToErrno(ft.Err)
	}
	return 0
}

// alive takes the lock for a call that no hook sees.
func (n *node) alive() syscall.Errno {
	n.fs.mu.Lock()
	if n.fs.cut {
		return syscall.EIO
	}
	return 0
}

// Lookup implements fs.NodeLookuper.
func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	errno := n.alive()
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return nil, errno
	}
	if known := n.GetChild(name); known != nil {
		return known, known.Operations().(*node).stat(&out.Attr)
	}
	path := n.child(name)
	if !n.fs.disk.Exists(path) {
		return nil, syscall.ENOENT
	}
	child := &node{fs: n.fs, data: n.fs.disk.File(path)}
	if child.data != nil {
		real, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return nil, fs.ToErrno(err)
		}
		child.real = real
	}
	return n.adopt(ctx, path, child, out)
}

// adopt makes a node known to the kernel.
func (n *node) adopt(ctx context.Context, path string, child *node, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	var st syscall.Stat_t
	if err := syscall.Lstat(path, &st); err != nil {
		return nil, fs.ToErrno(err)
	}
	out.Attr.FromStat(&st)
	attr := fs.StableAttr{Mode: st.Mode & syscall.S_IFMT}
	if child.data != nil {
		attr.Ino = n.fs.id(child.data)
	}
	return n.NewInode(ctx, child, attr), 0
}

// OnForget implements fs.NodeOnForgetter.
func (n *node) OnForget() {
	if n.real != nil {
		_ = n.real.Close()
	}
}

func (n *node) stat(out *fuse.Attr) syscall.Errno {
	var st syscall.Stat_t
	var err error
	if n.real != nil {
		err = syscall.Fstat(int(n.real.Fd()), &st)
	} else {
		err = syscall.Lstat(n.path(), &st)
	}
	out.FromStat(&st)
	return fs.ToErrno(err)
}

// Getattr implements fs.NodeGetattrer.
func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	errno := n.alive()
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return errno
	}
	return n.stat(&out.Attr)
}

// Setattr implements fs.NodeSetattrer: lengths, and no others, are part of the
// model.
func (n *node) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	size, resize := in.GetSize()
	if !resize || n.real == nil {
		return n.Getattr(context.Background(), nil, out)
	}
	errno := n.guard(faultfs.Truncate, n.path())
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return errno
	}
	before := n.blocks()
	err := n.data.Truncate(n.real, int64(size))
	if err == nil {
		err = n.real.Truncate(int64(size))
	}
	n.fs.space.used += (n.blocks() - before) * sectorSize
	if err != nil {
		return fs.ToErrno(err)
	}
	return n.stat(&out.Attr)
}

// Statfs implements fs.NodeStatfser.
func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	errno := n.alive()
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return errno
	}
	var st syscall.Statfs_t
	err := syscall.Statfs(n.fs.backing, &st)
	out.FromStatfsT(&st)
	n.fs.space.report(out)
	return fs.ToErrno(err)
}

// Readdir implements fs.NodeReaddirer.
func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	errno := n.alive()
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return nil, errno
	}
	entries, err := os.ReadDir(n.path())
	if err != nil {
		return nil, fs.ToErrno(err)
	}
	list := make([]fuse.DirEntry, len(entries))
	for i, e := range entries {
		mode := uint32(syscall.S_IFREG)
		if e.IsDir() {
			mode = syscall.S_IFDIR
		}
		list[i] = fuse.DirEntry{Name: e.Name(), Mode: mode}
	}
	return fs.NewListDirStream(list), 0
}

// Create implements fs.NodeCreater.
func (n *node) Create(ctx context.Context, name string, _, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	path := n.child(name)
	errno := n.guard(faultfs.Create, path)
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return nil, nil, 0, errno
	}
	real, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, os.FileMode(mode&0o777))
	if err != nil {
		return nil, nil, 0, fs.ToErrno(err)
	}
	child, errno := n.adopt(ctx, path, &node{fs: n.fs, data: n.fs.disk.Created(path), real: real}, out)
	return child, nil, openFlags, errno
}

// Open implements fs.NodeOpener.
func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	errno := n.alive()
	defer n.fs.mu.Unlock()
	return nil, openFlags, errno
}

// Mkdir implements fs.NodeMkdirer.
func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	path := n.child(name)
	errno := n.guard(faultfs.Mkdir, path)
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return nil, errno
	}
	if err := os.Mkdir(path, os.FileMode(mode&0o777)); err != nil {
		return nil, fs.ToErrno(err)
	}
	n.fs.disk.Made(path)
	return n.adopt(ctx, path, &node{fs: n.fs}, out)
}

// Unlink implements fs.NodeUnlinker.
func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	return n.remove(name, syscall.Unlink)
}

// Rmdir implements fs.NodeRmdirer.
func (n *node) Rmdir(_ context.Context, name string) syscall.Errno {
	return n.remove(name, syscall.Rmdir)
}

func (n *node) remove(name string, real func(string) error) syscall.Errno {
	path := n.child(name)
	errno := n.guard(faultfs.Remove, path)
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return errno
	}
	var st syscall.Stat_t
	if err := syscall.Lstat(path, &st); err != nil {
		return fs.ToErrno(err)
	}
	removed := n.fs.disk.File(path)
	err := n.fs.disk.Remove(path, func() error { return real(path) })
	if err == nil {
		n.fs.spend(-st.Blocks * sectorSize)
		delete(n.fs.ids, removed) // or its real file would stay open
	}
	return fs.ToErrno(err)
}

// Rename implements fs.NodeRenamer.
func (n *node) Rename(_ context.Context, name string, newParent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	from, to := n.child(name), newParent.(*node).child(newName)
	errno := n.guard(faultfs.Rename, from)
	defer n.fs.mu.Unlock()
	switch {
	case errno != 0:
		return errno
	case flags != 0:
		return syscall.ENOTSUP
	}
	replaced, freed := n.fs.disk.File(to), allocated(to)
	err := n.fs.disk.Rename(from, to, func() error { return os.Rename(from, to) })
	if err == nil {
		n.fs.space.used -= freed
		delete(n.fs.ids, replaced)
	}
	return fs.ToErrno(err)
}

// Read implements fs.NodeReader.
func (n *node) Read(_ context.Context, _ fs.FileHandle, dest []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	if wait := n.fs.beforeRead.Load(); wait != nil {
		(*wait)(faultfs.Op{Kind: faultfs.Read, Name: n.path(), Off: off, Len: len(dest)})
	}
	errno := n.guard(faultfs.Read, n.path())
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return nil, errno
	}
	got, err := n.real.ReadAt(dest, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fs.ToErrno(err)
	}
	return fuse.ReadResultData(dest[:got]), 0
}

// Write implements fs.NodeWriter.
func (n *node) Write(_ context.Context, _ fs.FileHandle, p []byte, off int64) (uint32, syscall.Errno) {
	n.fs.mu.Lock()
	defer n.fs.mu.Unlock()
	ft := n.fs.before(faultfs.Op{Kind: faultfs.Write, Name: n.path(), Off: off, Len: len(p)})
	if ft != nil {
		p = p[:min(ft.Written, len(p))]
	}
	if !n.roomFor(len(p), off) {
		return 0, syscall.ENOSPC
	}
	before := n.blocks()
	if err := n.data.Write(n.real, p, off); err != nil {
		return 0, fs.ToErrno(err)
	}
	wrote, err := n.real.WriteAt(p, off)
	n.fs.spend((n.blocks() - before) * sectorSize)
	if ft != nil {
		err = ft.Err
	}
	return uint32(wrote), fs.ToErrno(err)
}

// Allocate implements fs.NodeAllocater. It only punches holes.
func (n *node) Allocate(_ context.Context, _ fs.FileHandle, off, size uint64, mode uint32) syscall.Errno {
	if mode != unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE {
		return syscall.EOPNOTSUPP
	}
	errno := n.guard(faultfs.PunchHole, n.path())
	defer n.fs.mu.Unlock()
	if errno != 0 {
		return errno
	}
	before := n.blocks()
	err := n.data.PunchHole(n.real, int64(off), int64(size))
	if err == nil {
		err = unix.Fallocate(int(n.real.Fd()), mode, int64(off), int64(size))
	}
	n.fs.spend((n.blocks() - before) * sectorSize)
	return fs.ToErrno(err)
}

// roomFor tells whether the budget and the disk have the blocks that a write needs.
func (n *node) roomFor(size int, off int64) bool {
	need := int64(size + 2*blockSize)
	if (n.fs.budget == unlimited || n.fs.budget >= need) && n.fs.space.has(need) {
		return true
	}
	hole, err := unix.Seek(int(n.real.Fd()), off, unix.SEEK_HOLE)
	return err == nil && hole >= off+int64(size) // blocks that it has already
}

func (n *node) blocks() int64 {
	var st syscall.Stat_t
	_ = syscall.Fstat(int(n.real.Fd()), &st)
	return st.Blocks
}

// spend takes bytes from the budget and the disk. Called with mu held.
func (f *FS) spend(n int64) {
	f.space.used += n
	if f.budget != unlimited {
		f.budget = max(0, f.budget-n)
	}
}

// Fsync implements fs.NodeFsyncer, for files and directories.
func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	kind := faultfs.Sync
	if n.data == nil {
		kind = faultfs.SyncDir
	}
	path := n.path()
	errno := n.guard(kind, path)
	defer n.fs.mu.Unlock()
	switch {
	case errno != 0 && n.data != nil && !n.fs.cut:
		n.data.Lose()
	case errno != 0:
	case n.data != nil:
		n.data.Sync()
	default:
		n.fs.disk.SyncDir(path)
	}
	return errno
}
