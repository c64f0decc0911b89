package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/spool/segment"
)

const ownerName = "owner.json"

// An owner is the content of owner.json, which each role has in its directory.
type owner struct {
	// File is the configuration file that ran the role last. It is empty if none ever has.
	File string `json:"file"`
}

// ownerFile returns the directory of a role, and its owner.json.
func (n *Node) ownerFile(c *configs.Config, role string) (string, *state.File) {
	dir, fsys := filepath.Join(c.Data, role), segment.OS()
	if role == configs.RoleBroker || role == configs.RoleSidecar {
		dir, fsys = StoreDir(c, role), cmp.Or(n.options.FS, fsys)
	}
	return dir, state.NewFileWithDir(fsys, filepath.Join(dir, ownerName), n.log)
}

// admitData returns an error if the data belongs to another configuration, and then has created nothing. Otherwise it
// gives an empty replica's directory its id.
func (n *Node) admitData(c *configs.Config) error {
	if n.options.Loader.File == "" || n.options.FileByDefault {
		for _, role := range c.Roles {
			if err := n.checkOwner(c, role); err != nil {
				return fmt.Errorf("%w; nothing was changed. Name its file with -c, or choose another directory with --data", err)
			}
		}
	}
	if err := n.checkNeighbours(c); err != nil {
		return err
	}
	if err := checkDataID(c); err != nil || c.DataID == "" {
		return err
	}
	return ClaimData(c)
}

// checkNeighbours returns an error if a node without a file would begin the default data directory beside that of a file. Its user has
// then forgotten -c, and it would take the ports of that configuration, and keep its producers' messages.
func (n *Node) checkNeighbours(c *configs.Config) error {
	if n.options.Loader.File != "" || c.Sets("data") || exists(c.Data) {
		return nil
	}
	records, _ := filepath.Glob(filepath.Join("*", "*", ownerName)) // the pattern is valid
	for _, record := range records {
		var last owner
		text, _ := os.ReadFile(record) // one that cannot be read names no file
		if json.Unmarshal(text, &last) == nil && exists(last.File) {
			return fmt.Errorf("this directory has the data of %s, but no configuration is named; give -c %s, or --data %s to begin with built-in settings",
				last.File, shell.Quote(last.File), c.Data)
		}
	}
	return nil
}

// checkOwner returns an error if a node that was given no file would open a role's data with other settings than its file's.
func (n *Node) checkOwner(c *configs.Config, role string) error {
	dir, file := n.ownerFile(c, role)
	last, _ := state.LoadJSON[owner](file, nil) // an unreadable one counts as absent
	if found := n.options.Loader.File; found != "" {
		// A file that is gone has probably been moved here, together with its data.
		if last != nil && exists(last.File) && !sameFile(last.File, found) {
			return fmt.Errorf("%s belongs to the configuration %s, not to %s", dir, last.File, absolute(found))
		}
		return nil
	}
	switch {
	case last != nil && last.File != "":
		return fmt.Errorf("%s belongs to the configuration %s, and does not open with built-in settings", dir, last.File)
	case c.DataID == "" && exists(filepath.Join(c.Data, DataIDFile)):
		return fmt.Errorf("%s belongs to a configuration from 'sluice init', and does not open with built-in settings", c.Data)
	case last != nil:
		return nil
	}
	if sign := signOfConfiguration(c, role, dir); sign != "" {
		return fmt.Errorf("%s has been run with %s, and does not open with built-in settings", dir, sign)
	}
	return nil
}

func sameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// signOfConfiguration names a setting that a role's stored data shows and c lacks, or returns "". It is for the data of
// releases without owner.json.
func signOfConfiguration(c *configs.Config, role, dir string) string {
	// A file that is missing or damaged shows nothing.
	read := func(name string, into any) {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		_ = json.Unmarshal(text, into)
	}
	if exists(dir) && exists(filepath.Join(c.Data, "last-good.json")) {
		return "the file of a systemd service"
	}
	if exists(filepath.Join(dir, "replica.json")) && !c.Sets(role+".replication") && !c.Cluster.Declared() {
		return "replication"
	}

	var table struct {
		Users map[string]struct {
			Configured string `json:"configured"`
		} `json:"userTable"`
	}
	read(access.FileName, &table)
	read(filepath.Join("config", access.FileName), &table)
	for _, user := range table.Users {
		if user.Configured != "" && !c.Sets("access") {
			return "an administrator's login"
		}
	}

	// An edge that has joined needs no key for its core, only its role.
	if c.Sets(role+".upstreams") || agent.IsEnrolled(c) && c.Sets("roles") {
		return ""
	}
	var history struct {
		Upstreams map[string]struct {
			Destination string `json:"destination"`
		} `json:"upstreams"`
	}
	read(filepath.Join("lanes", "upstreams.json"), &history)
	for name, upstream := range history.Upstreams {
		if role != configs.RoleSidecar || name != "core" || upstream.Destination != "rocketmq 127.0.0.1:9876" {
			return fmt.Sprintf("its own upstream %q", name)
		}
	}
	return ""
}

// recordOwner saves the configuration file in the directory of each role. A failure is only logged, because the start
// may be what frees a full disk.
func (n *Node) recordOwner(c *configs.Config) {
	var own owner
	if n.options.Loader.File != "" {
		own.File = absolute(n.options.Loader.File)
	}
	for _, role := range c.Roles {
		dir, file := n.ownerFile(c, role)
		if last, _ := state.LoadJSON[owner](file, nil); last != nil && *last == own {
			continue
		}
		if err := file.Save(state.JSON(own)); err != nil && own.File != "" {
			n.log.Warn("cannot record the configuration file; a start without it may not be refused", "dir", dir, "err", err)
		}
	}
}
