package storedir

import (
	"errors"
	"io/fs"

	"github.com/sluicemq/sluice/spool/segment"
)

// The ballast is a file of zeros that is deleted when the disk is full. Its space lets cursors and
// consume queues be written, which retention needs before it can delete anything.
const (
	ballastFile = "ballast"
	// BallastBytes is the size of the ballast.
	BallastBytes = 2 << 20
)

// EnsureBallast writes the ballast if it is missing. A failure is ignored.
func (d *Dir) EnsureBallast() {
	if !d.HasBallast.Load() {
		d.HasBallast.Store(d.EnsureZeros(ballastFile, BallastBytes))
	}
}

// DropBallast deletes the ballast and asks retention for a pass.
func (d *Dir) DropBallast() {
	d.HasBallast.Store(false)
	d.RanFull.Store(true)
	if err := d.FS.Remove(d.Path(ballastFile)); err == nil {
		d.Logger.Warn("disk full; deleted the ballast file to make space", "bytes", int64(BallastBytes), "directory", d.Root)
	}
	d.SpaceCheck.Notify()
}

// WithBallast calls write. If the disk is full, it drops the ballast and calls write once more.
func (d *Dir) WithBallast(write func() error) error {
	err := write()
	if segment.NoSpace(err) {
		d.DropBallast()
		err = write()
	}
	return err
}

// EnsureZeros creates a fully allocated file of zeros unless it exists, and reports whether it exists afterwards.
// A file of up to twice the size stays, because the wanted size may depend on the space that the file leaves.
func (d *Dir) EnsureZeros(name string, size int64) bool {
	path := d.Path(name)
	if info, err := d.FS.Stat(path); err == nil && size <= info.Size() && info.Size() <= 2*size {
		return true
	}
	if err := d.FS.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	f, err := d.FS.Create(path)
	if err != nil {
		return false
	}
	if err = errors.Join(WriteZeros(f, 0, size), f.Close()); err != nil {
		_ = d.FS.Remove(path) // the next call replaces a leftover
	}
	return err == nil
}

// WriteZeros overwrites the bytes [from, to) of f.
func WriteZeros(f segment.File, from, to int64) error {
	zeros := make([]byte, min(256<<10, max(to-from, 0)))
	for ; from < to; from += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), to-from)], from); err != nil {
			return err
		}
	}
	return nil
}

// StorageEnd returns the position in [from, to] after which f has no allocated blocks, or to if that is unknown.
func StorageEnd(f segment.File, from, to int64) int64 {
	end, err := f.StorageEnd(from)
	if err != nil {
		return to
	}
	return min(to, end)
}
