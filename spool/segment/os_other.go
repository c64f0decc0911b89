//go:build unix && !linux

package segment

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func syncData(f *os.File) error { return f.Sync() }

func blockSize(st *unix.Statfs_t) int64 { return int64(st.Bsize) }

func (osFile) FillZeros(int64, int64) error    { return errors.ErrUnsupported }
func (osFile) StorageEnd(int64) (int64, error) { return 0, errors.ErrUnsupported }
func (osFile) PunchHole(int64, int64) error    { return errors.ErrUnsupported }

func lockFile(f *os.File) error {
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
}

func unlockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }
