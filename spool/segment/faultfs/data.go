package faultfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"

	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/powercut"
)

// handle is an open file.
type handle struct {
	segment.File
	fs   *FS
	data *powercut.File
	name string
}

func (h *handle) WriteAt(p []byte, off int64) (int, error) {
	ft := h.fs.before(Op{Kind: Write, Name: h.name, Off: off, Len: len(p)})
	if ft != nil {
		p = p[:min(ft.Written, len(p))]
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if err := h.data.Write(h.File, p, off); err != nil {
		return 0, err
	}
	n, err := h.File.WriteAt(p, off)
	if ft != nil {
		return n, ft.Err
	}
	return n, err
}

func (h *handle) Sync() error {
	// What is written while the hook or the disk takes its time may miss.
	ft := h.fs.before(Op{Kind: Sync, Name: h.name})
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if ft != nil {
		h.data.Lose()
		return ft.Err
	}
	h.data.Sync()
	return nil
}

func (h *handle) Truncate(size int64) error {
	if ft := h.fs.before(Op{Kind: Truncate, Name: h.name}); ft != nil {
		return ft.Err
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if err := h.data.Truncate(h.File, size); err != nil {
		return err
	}
	return h.File.Truncate(size)
}

// PunchHole fails with errors.ErrUnsupported if the real file cannot do it.
func (h *handle) PunchHole(offset, size int64) error {
	if ft := h.fs.before(Op{Kind: PunchHole, Name: h.name, Off: offset, Len: int(size)}); ft != nil {
		return ft.Err
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	// A hole past the end changes nothing. The model must not hear of one that the real file rejects.
	if err := h.File.PunchHole(pastAnyEnd, 1); err != nil {
		return err
	}
	if err := h.data.PunchHole(h.File, offset, size); err != nil {
		return err
	}
	return h.File.PunchHole(offset, size)
}

const pastAnyEnd = 1 << 36

// These would reach the real file without the hook and the model.

func (*handle) Stat() (fs.FileInfo, error)      { return nil, errors.ErrUnsupported }
func (*handle) FillZeros(int64, int64) error    { return errors.ErrUnsupported }
func (*handle) StorageEnd(int64) (int64, error) { return 0, errors.ErrUnsupported }

func (h *handle) Map(size int64) ([]byte, error) {
	if ft := h.fs.before(Op{Kind: Map, Name: h.name}); ft != nil {
		return nil, ft.Err
	}
	return h.File.Map(size)
}

func (h *handle) ReadAt(p []byte, off int64) (int, error) {
	if ft := h.fs.before(Op{Kind: Read, Name: h.name, Off: off, Len: len(p)}); ft != nil {
		return 0, ft.Err
	}
	return h.File.ReadAt(p, off)
}

// Crash writes what a power cut at this moment might leave into dst, which
// must not exist. The same source of randomness gives the same outcome.
func (f *FS) Crash(rng *rand.Rand, dst string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.disk.Cut(rng, dst)
}
