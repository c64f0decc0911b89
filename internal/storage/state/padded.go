package state

import (
	"bytes"
	"log/slog"
	"slices"

	"github.com/sluicemq/sluice/spool/segment"
)

// paddingStep is the number of bytes by which a padded file grows.
const paddingStep = 8 << 10

// NewPaddedFile is NewFile for a state that must be saved on a full disk. The file is padded with spaces and never
// shrinks, so a longer version fits into the blocks that it owns. Each write runs inside useBallast.
func NewPaddedFile(fsys segment.FS, path string, log *slog.Logger, useBallast func(write func() error) error) *File {
	f := NewFile(fsys, path, log)
	f.useBallast = useBallast
	return f
}

// savePadded replaces the file up to four times with the same state, so a power cut leaves the old or the new one.
func (f *File) savePadded(text Text) error {
	var object bytes.Buffer
	if err := text(&object); err != nil {
		return err
	}
	needed := object.Len() + Overhead
	write := func(size int) error {
		padded := slices.Concat(object.Bytes()[:object.Len()-1], bytes.Repeat([]byte{' '}, max(size-needed, 0)), []byte("}"))
		return f.useBallast(func() error { return f.replace(Bytes(padded)) })
	}
	size := ((needed+paddingStep/2)/paddingStep + 1) * paddingStep
	if size <= f.paddedSize {
		return write(f.paddedSize)
	}
	for range 3 { // the file, its backup and its temporary file take turns
		if err := write(size); err != nil {
			return write(f.paddedSize)
		}
	}
	f.paddedSize = size
	return nil
}
