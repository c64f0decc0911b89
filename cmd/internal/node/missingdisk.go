package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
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

// reportLosses adds problems to those of the sidecar's store, and reports whether they are durable.
func (n *Node) reportLosses(problems []health.Problem) bool {
	files := n.stores[configs.RoleSidecar].State()
	for _, p := range problems {
		n.log.Error(p.Cause, "fix", p.Fix)
		files.Report(p)
	}
	return files.Save()
}

// hasSpool reports whether a sidecar has run in the store. Merely opening the store does not change that.
func hasSpool(c *configs.Config) bool {
	return mayExist(filepath.Join(StoreDir(c, configs.RoleSidecar), "edge.json"))
}

func mayExist(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
