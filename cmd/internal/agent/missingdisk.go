package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// CheckDiskPresent fails for an enrolled edge with neither identity nor token, which would acknowledge messages into
// a store that its disk hides once it is mounted. It creates nothing. A host of a pair copies its peer instead, and a
// damaged identity beside a store shows that the disk is there.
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
