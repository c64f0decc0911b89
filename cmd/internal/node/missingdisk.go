package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/enroll"
)

// checkDiskPresent fails for an enrolled edge with neither identity nor token, which would acknowledge messages into
// a store that its disk hides once it is mounted. It creates nothing. A host of a pair copies its peer instead, and a
// damaged identity beside a store shows that the disk is there.
func checkDiskPresent(c *configs.Config) error {
	if !IsEnrolled(c) || configuredToken(c) != nil || replicates(c, configs.RoleSidecar) {
		return nil
	}
	dir := filepath.Join(c.Data, enroll.DirName)
	if hasJoined(c) || mayExist(dir) && hasSpool(c) {
		return nil
	}
	return errors.New("the upstream has no token; " + enroll.MountAdvice(c.Data))
}

func hasJoined(c *configs.Config) bool {
	_, joined := enroll.SavedAddresses(filepath.Join(c.Data, enroll.DirName), StoreDir(c, configs.RoleSidecar))
	return joined
}

func hasSpool(c *configs.Config) bool {
	return mayExist(filepath.Join(StoreDir(c, configs.RoleSidecar), "commitlog"))
}

func mayExist(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
