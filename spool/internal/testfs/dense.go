package testfs

import (
	"errors"

	"github.com/sluicemq/sluice/spool/segment"
)

// Dense returns fsys as a file system without sparse files: each new file reports all its bytes as allocated.
func Dense(fsys segment.FS) segment.FS { return denseFS{fsys} }

type denseFS struct{ segment.FS }

type denseFile struct{ segment.File }

func (d denseFS) Create(name string) (segment.File, error) {
	f, err := d.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return denseFile{f}, nil
}

func (f denseFile) Allocated() (int64, error) { return f.Size() }

func (denseFile) FillZeros(int64, int64) error    { return errors.ErrUnsupported }
func (denseFile) StorageEnd(int64) (int64, error) { return 0, errors.ErrUnsupported }
func (denseFile) PunchHole(int64, int64) error    { return errors.ErrUnsupported }
