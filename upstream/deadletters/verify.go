package deadletters

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"

	"github.com/sluicemq/sluice/spool/segment"
)

// VerifyLetter reports whether a dead letter that a store's manifest lists still has its file, in any stage.
// path is the directory and the letter's id. It changes nothing.
func VerifyLetter(fsys segment.FS, path string, generation int64) (intact bool, err error) {
	id, err := strconv.ParseInt(filepath.Base(path), 10, 64)
	if err != nil || generation != undelivered {
		return true, err
	}
	f := folder{fs: fsys, dir: filepath.Dir(path)}
	for _, at := range []stage{parked, waiting, deferred, bundled, folded, unannounced, done, damaged} {
		h, _, err := f.header(id, at)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case at == done || at == damaged:
			return true, nil
		case err == nil:
			_, _, err = f.read(&entry{header: h, stage: at})
		}
		if errors.Is(err, errDamaged) {
			return false, nil
		}
		return true, err
	}
	return false, nil
}
