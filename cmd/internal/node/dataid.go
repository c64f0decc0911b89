package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/spool/segment"
)

// DataIDFile is the file in a data directory that has the data_id of its core.
const DataIDFile = "data-id"

// ReadDataID returns the id of a data directory, or "" if it has none or does not exist.
func ReadDataID(data string) (string, error) {
	text, err := os.ReadFile(filepath.Join(data, DataIDFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// checkDataID returns an error unless the node may start on its data directory. It changes nothing, so that a
// second start fails like the first.
func checkDataID(c *configs.Config) error {
	if c.DataID == "" {
		return nil
	}
	id, err := ReadDataID(c.Data)
	if err != nil {
		return fmt.Errorf("cannot read the id of the data directory: %w", err)
	}
	file := "FILE"
	if origin := c.Origin("data_id"); origin.Source == configs.FromFile {
		file = absolute(origin.Name)
	}
	data, store := absolute(c.Data), absolute(StoreDir(c, configs.RoleBroker))
	claim := fmt.Sprintf("'sluice init --claim -c %s --data %s'", shell.Quote(file), shell.Quote(data))
	switch {
	case id != "" && id != c.DataID:
		return fmt.Errorf("the data directory %s belongs to another core: its id is %q, and data_id is %q; correct the path or mount the right disk. "+
			"To begin again with an empty core, move that directory away and run %s", data, id, c.DataID, claim)
	case id == "" && hasStore(store):
		return fmt.Errorf("the data directory %s has no id, so the store in %s may be another core's; correct the path or mount the right disk. "+
			"If it is this core's, run %s", data, store, claim)
	case catchesUp(c):
		return nil
	case id == "":
		return fmt.Errorf("the data directory %s is not this core's, and is now on the file system mounted at %s; mount its disk, correct the path or restore a backup. "+
			"To begin again with an empty core, which has forgotten its users and revoked edges, run %s", data, enroll.MountPoint(data), claim)
	case storeIsGone(c):
		return fmt.Errorf("this core's store %s is gone, and its path is now on the file system mounted at %s; mount its disk, correct the path or restore a backup. "+
			"To begin again with an empty core, which has forgotten its users and revoked edges, run %s", store, enroll.MountPoint(store), claim)
	}
	return nil
}

// catchesUp reports whether an empty node gets its data from its peers before it serves.
func catchesUp(c *configs.Config) bool {
	if _, section, replicated := c.Replicated(); replicated {
		return section.Role != configs.ReplicationMaster
	}
	return c.Cluster.Declared() && !c.Has(configs.RoleBroker) // a witness
}

func hasStore(dir string) bool { return exists(filepath.Join(dir, "commitlog")) }

// storeIsGone reports whether the data directory knows a broker's store that no longer exists.
func storeIsGone(c *configs.Config) bool {
	return c.Has(configs.RoleBroker) && exists(storeRecordDir(c, configs.RoleBroker)) && !hasStore(StoreDir(c, configs.RoleBroker))
}

// ClaimData lets the configuration start on its data directory as that is now. It deletes no messages, and fails for
// another core's directory.
func ClaimData(c *configs.Config) error {
	id, err := ReadDataID(c.Data)
	switch {
	case err != nil:
		return err
	case id == "":
		err = writeDataID(c.Data, c.DataID)
	case id != c.DataID:
		return fmt.Errorf("%s belongs to another core, whose data_id is %q; move it away, or choose another directory", c.Data, id)
	}
	if err == nil && storeIsGone(c) {
		err = os.RemoveAll(storeRecordDir(c, configs.RoleBroker))
	}
	return err
}

// writeDataID is atomic, so a power cut leaves the whole id or none. The id is no secret, and stays readable if
// only the directory is later given to the service's user.
func writeDataID(data, id string) error {
	if err := os.MkdirAll(data, 0o750); err != nil {
		return err
	}
	file, err := os.CreateTemp(data, DataIDFile+".*")
	if err != nil {
		return err
	}
	_, err = file.WriteString(id + "\n")
	if err = errors.Join(err, file.Chmod(0o644), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	if err := os.Rename(file.Name(), filepath.Join(data, DataIDFile)); err != nil {
		return err
	}
	// The service's user may be unable to read the parent, which it then has not changed either.
	_ = segment.OS().SyncDir(filepath.Dir(absolute(data)))
	return segment.OS().SyncDir(data)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// absolute returns path unchanged if there is no working directory.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}
