package segment

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// FormatFile is the name of the file in a store's directory that says who can read
// the store:
//
//	{"crc32":"…","version":1,"needs":[]}
//
// A version or a feature in needs that a program does not know makes it refuse the
// store. What older programs may overlook, as a further file, needs neither. A store
// without the file is of version 1 and needs nothing: RocketMQ's, and ours from
// before there was the file.
const FormatFile = "format.json"

const formatVersion = 1

// FeatureHeld is needed while there are records outside of the log, see package held.
const FeatureHeld = "held"

// FeatureCompressed is needed while some of those records are compressed, in version 1 of the blocks.
const FeatureCompressed = "compressed-backlog-1"

// FeatureColumnar is needed while some of them are in version 2 of the compressed files.
const FeatureColumnar = "compressed-backlog-2"

// knownFeatures are those that this program can deal with.
var knownFeatures = []string{FeatureHeld, FeatureCompressed, FeatureColumnar}

// ErrFormat tells that a store was written by a later version of the program.
var ErrFormat = errors.New("this version cannot read the store")

type format struct {
	Version int      `json:"version"`
	Needs   []string `json:"needs"`
}

// CheckFormat returns an error that wraps ErrFormat when this program must not
// touch the store in a directory. found is false when nothing says so, which an
// error that wraps ErrStateLost explains.
func CheckFormat(fsys FS, dir string) (found bool, err error) {
	var f format
	file := NewStateFile(fsys, filepath.Join(dir, FormatFile))
	found, _, err = file.Load(func(data []byte) error { f = format{}; return DecodeState(data, &f) })
	if err != nil || !found {
		return false, err
	}
	if f.Version > formatVersion {
		return true, fmt.Errorf("%w: %s is of format %d, up to %d is known; open it with the version that wrote it",
			ErrFormat, dir, f.Version, formatVersion)
	}
	unknown := slices.DeleteFunc(f.Needs, func(name string) bool { return slices.Contains(knownFeatures, name) })
	if len(unknown) > 0 {
		return true, fmt.Errorf("%w: %s needs %s; open it with the version that wrote it", ErrFormat, dir, strings.Join(unknown, ", "))
	}
	return true, nil
}

// WriteFormat says that this version wrote the store. It has to be durable before
// anything is written that an older version would misread.
func WriteFormat(fsys FS, dir string, needs ...string) error {
	data, err := json.Marshal(format{Version: formatVersion, Needs: append([]string{}, needs...)})
	if err != nil {
		return err
	}
	return NewStateFile(fsys, filepath.Join(dir, FormatFile)).Save(EncodeState(data))
}
