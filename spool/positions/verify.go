package positions

import (
	"path/filepath"

	"github.com/sluicemq/sluice/spool/segment"
)

// VerifyMoves reports whether the MovesFile at path and its list have reached a sequence number. It changes nothing.
func VerifyMoves(fsys segment.FS, path string, sequence int64) (intact bool, err error) {
	f := &File{dir: filepath.Dir(path)}
	_, err = f.read(fsys.ReadFile)
	return f.moves.sequence >= sequence, err
}
