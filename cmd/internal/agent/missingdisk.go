package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// CheckDiskPresent returns an error for an enrolled edge with neither identity nor token. Its disk is probably not
// mounted, and mounting it would hide the messages acknowledged until then. It creates nothing. A host of a pair passes,
// because it copies its peer. So does a damaged identity beside a store, which shows that the disk is present.
func (id *Identity) CheckDiskPresent(c *configs.Config) error {
	if !IsEnrolled(c) || ConfiguredToken(c) != nil || inPair(c) {
		return nil
	}
	dir := filepath.Join(c.Data, enroll.DirName)
	if id.HasJoined(c) || mayExist(dir) && hasSpool(id.storeDir) {
		return nil
	}
	return errors.New("the upstream has no token; " + enroll.MountAdvice(c.Data))
}

// HasJoined reports whether the data directory or the store has a saved identity.
func (id *Identity) HasJoined(c *configs.Config) bool {
	_, joined := enroll.SavedAddresses(filepath.Join(c.Data, enroll.DirName), id.storeDir)
	return joined
}

// hasSpool reports whether a sidecar has run in the store. Merely opening the store does not change that.
func hasSpool(storeDir string) bool {
	return mayExist(filepath.Join(storeDir, "edge.json"))
}

func mayExist(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
