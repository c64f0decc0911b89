package mqttstate

import (
	"errors"
	"io/fs"

	"github.com/sluicemq/sluice/spool/segment"
)

// Verify is the state.Verifier of the sessions' file.
func Verify(fsys segment.FS, path string, generation int64) (intact bool, err error) {
	file, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	size, err := file.Size()
	if err != nil {
		return false, err
	}
	e, err := verifyFile(file, size)
	if errors.Is(err, errDamaged) {
		return false, nil
	}
	found := (&journal{salt: e.last.salt, size: e.size}).generation()
	return found>>sizeBits == generation>>sizeBits && found >= generation, err
}
