package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

func syncData(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err != unix.EINTR {
			return err
		}
	}
}

// blockSize returns the unit of the block counts in st. Bsize is the best size of a transfer, which is 256 times as
// much on virtiofs. The kernel fills in Frsize for a file system that does not.
func blockSize(st *unix.Statfs_t) int64 { return int64(st.Frsize) } //nolint:unconvert // 32 bits on some architectures

// FillZeros writes zeros past the page cache (O_DIRECT). offset and size must be multiples of the page size.
func (f osFile) FillZeros(offset, size int64) error {
	direct, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), unix.O_WRONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return errors.ErrUnsupported // tmpfs, and whatever has no /proc
	}
	defer unix.Close(direct)
	// A private mapping that was never written to is one page of zeros, aligned
	// as the device wants it, however long it is.
	zeros, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return errors.ErrUnsupported
	}
	defer func() { _ = unix.Munmap(zeros) }()
	for done := int64(0); done < size; {
		n, err := unix.Pwrite(direct, zeros[done:], offset+done)
		switch {
		case err == unix.EINTR:
		case err == unix.EINVAL && done == 0:
			return errors.ErrUnsupported // a device with larger blocks than pages
		case err != nil:
			return &fs.PathError{Op: "write", Path: f.Name(), Err: err}
		case n == 0:
			return &fs.PathError{Op: "write", Path: f.Name(), Err: io.ErrShortWrite}
		}
		done += int64(max(n, 0))
	}
	return nil
}

// StorageEnd returns where the last storage behind an offset ends: what follows reads as
// zeros, and reading it would only fill the page cache.
func (f osFile) StorageEnd(from int64) (int64, error) {
	for end := from; ; {
		data, err := unix.Seek(int(f.Fd()), end, unix.SEEK_DATA)
		if err == unix.ENXIO {
			return end, nil
		}
		if err == nil {
			end, err = unix.Seek(int(f.Fd()), data, unix.SEEK_HOLE)
		}
		if err != nil {
			return 0, &fs.PathError{Op: "seek", Path: f.Name(), Err: err}
		}
	}
}

// PunchHole gives the storage behind a range back; the range reads as zeros then.
func (f osFile) PunchHole(offset, size int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size)
}

// lockFile locks byte 0, as RocketMQ's store does, so that a Java broker on
// the same directory is kept out too. An open-file-description lock also
// excludes a second opener in this process, which a POSIX lock does not.
func lockFile(f *os.File) error {
	lk := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: 0, Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lk)
}

func unlockFile(f *os.File) error {
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK, Whence: io.SeekStart, Len: 1})
}
