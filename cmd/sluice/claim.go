package main

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
)

// serviceUser runs the systemd units.
const serviceUser = "sluice"

// dataID returns the id for a new configuration. A directory keeps the one that it has, because its backups have it too.
func (c setup) dataID() string {
	id, _ := node.ReadDataID(c.data) // claim reports an unreadable one
	return cmp.Or(id, rand.Text())
}

// runClaim is 'sluice init --claim'.
func runClaim(cmd *cobra.Command, c setup, environ []string) error {
	loader := configs.Loader{File: c.file, Environ: environ, Outside: true}
	if cmd.Flags().Changed("data") {
		loader.Set = []string{"data=" + c.data}
	}
	config, err := loader.Load()
	if err != nil {
		return usageError{err}
	}
	if config.DataID == "" {
		return usagef("%s has no data_id, so it starts on any directory; add one, such as 'data_id: %s', and repeat this command", c.shown, c.dataID())
	}
	if err := c.claim(config); err != nil {
		return fmt.Errorf("cannot claim the data directory: %w", err)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s now starts on %s\n", c.shown, config.Data)
	return err
}

// claim writes a configuration's id into its data directory. What root creates belongs to the service's user.
func (c setup) claim(config *configs.Config) error {
	if err := c.makeServiceDir(config.Data); err != nil {
		return err
	}
	if err := node.ClaimData(config); err != nil {
		return err
	}
	owner, err := os.Stat(config.Data)
	if err != nil {
		return err
	}
	return chownLike(filepath.Join(config.Data, node.DataIDFile), owner)
}

// makeServiceDir creates a directory and its missing parents, as if the service had.
func (c setup) makeServiceDir(dir string) error {
	dir = filepath.Clean(dir)
	if exists(dir) {
		return nil
	}
	if err := c.makeServiceDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o750); err != nil || os.Geteuid() != 0 {
		return err
	}
	uid, gid := c.serviceOwner(filepath.Dir(dir))
	return os.Lchown(dir, uid, gid)
}

// serviceOwner returns who will run the configuration: the user of its systemd unit, or else the owner of the
// directory above its data or of the file, or else root.
func (c setup) serviceOwner(parent string) (uid, gid int) {
	if service, err := user.Lookup(serviceUser); err == nil && c.unit() != "" {
		uid, _ = strconv.Atoi(service.Uid) // both are numbers on Unix
		gid, _ = strconv.Atoi(service.Gid)
		return uid, gid
	}
	for _, path := range []string{parent, c.file} {
		if info, err := os.Stat(path); err == nil && uid == 0 {
			uid, gid = ownerOf(info)
		}
	}
	return uid, gid
}
